//! Applies the criteria of a selection, and decodes what they and the command need.

use stream_admin::selection::Criteria;
use stream_client::{Client, FetchedBatch};
use stream_codec::batch::RecordView;
use stream_schema::{FieldPath, KEY_SCHEMA_HEADER, MissHint, RecordJson, VALUE_SCHEMA_HEADER, parse_json};

use super::decoder::{Decoded, Decoder, Json, Purpose};
use super::selection::Selection;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::escaped;

/// Undecodable values that get a warning of their own.
const WARNINGS_MAX: u64 = 5;

/// A record that matches.
pub(crate) struct Selected {
    /// With its key and value as they are printed.
    pub(crate) record: RecordView,
    /// Its value, parsed once for the filters and the paths of [`Filter::for_fields`]. None if neither needs it, or it
    /// is not JSON.
    pub(crate) fields: Option<RecordJson>,
}

pub(crate) struct Filter<'a> {
    selection: &'a Selection,
    criteria: Criteria,
    decoder: Decoder<'a>,
    /// Whether values are decoded for printing.
    decodes_values: bool,
    /// What the caller reads from [`Selected::fields`].
    paths: Vec<FieldPath>,
    undecodable: u64,
    not_json: u64,
    /// Keys that name a schema and could not be decoded, so that `--key` has compared only their bytes.
    pub(crate) undecodable_keys: u64,
    /// Whether any record has passed `--header`; none before the first record.
    found_headers: Option<bool>,
}

impl<'a> Filter<'a> {
    pub(crate) fn new(client: &'a Client, connection: &'a ConnectionArguments, selection: &'a Selection) -> Filter<'a> {
        Filter {
            selection,
            criteria: selection.criteria(),
            decoder: Decoder::new(client, connection, selection.registry.as_deref()),
            decodes_values: selection.decode || selection.decimals,
            paths: Vec::new(),
            undecodable: 0,
            not_json: 0,
            undecodable_keys: 0,
            found_headers: None,
        }
    }

    /// For a caller that prints no values, and reads these paths of them.
    pub(crate) fn for_fields(self, paths: Vec<FieldPath>) -> Filter<'a> {
        Filter { decodes_values: false, paths, ..self }
    }

    /// The record after decoding; none if it does not match.
    pub(crate) async fn apply(
        &mut self,
        fetched: &FetchedBatch,
        record: RecordView,
    ) -> Result<Option<RecordView>, CliError> {
        Ok(self.select(fetched, record).await?.map(|selected| selected.record))
    }

    /// None if the record does not match.
    pub(crate) async fn select(
        &mut self,
        fetched: &FetchedBatch,
        mut record: RecordView,
    ) -> Result<Option<Selected>, CliError> {
        if !self.criteria.times.contains(fetched.batch.timestamp_of(&record)) {
            return Ok(None);
        }
        if !self.criteria.has_headers(&record) {
            self.found_headers = self.found_headers.or(Some(false));
            return Ok(None);
        }
        self.found_headers = Some(true);

        if !self.apply_to_key(&mut record).await? || !self.has_text(&record).await? {
            return Ok(None);
        }

        let mut fields = None;
        if !self.criteria.wheres.is_empty() || !self.paths.is_empty() {
            let json = self.decode_value(fetched, &record, Purpose::Fields).await?;
            fields = json.and_then(|json| self.matching_fields(json));
            if fields.is_none() && !self.criteria.wheres.is_empty() {
                return Ok(None);
            }
        }

        if self.decodes_values {
            let printing = Purpose::Printing { shows_decimals: self.selection.decimals };
            let json = self.decode_value(fetched, &record, printing).await?;
            record.value = json.map(|json| json.text).or(record.value);
        }
        Ok(Some(Selected { record, fields }))
    }

    /// Decodes the key for `--decode`, and returns whether it passes `--key` in any of its forms.
    async fn apply_to_key(&mut self, record: &mut RecordView) -> Result<bool, CliError> {
        let Selection { decode, decimals, .. } = self.selection;
        let is_stored_key = self.criteria.is_stored_key(record.key.as_deref());
        let Some(raw) = record.key.clone().filter(|_| *decode || *decimals) else { return Ok(is_stored_key) };

        // A key is printed and counted as a whole, so two of different types must stay apart.
        let header = header(record, KEY_SCHEMA_HEADER);
        let printing = Purpose::Printing { shows_decimals: *decimals };
        let decoded = self.decoder.decode(&raw, header, printing).await?;
        self.undecodable_keys += u64::from(matches!(decoded, Decoded::Failed(_)));
        let Decoded::Json(json) = decoded else { return Ok(is_stored_key) };

        let has_key =
            is_stored_key || self.decoder.has_form(&raw, header, |json| self.criteria.is_decoded_key(json)).await?;
        record.key = Some(json.text);
        Ok(has_key)
    }

    async fn has_text(&mut self, record: &RecordView) -> Result<bool, CliError> {
        if self.criteria.has_text(record.value.as_deref()) {
            return Ok(true);
        }

        let Some(raw) = &record.value else { return Ok(false) };
        let header = header(record, VALUE_SCHEMA_HEADER);
        self.decoder.has_form(raw, header, |json| self.criteria.has_text(Some(json))).await
    }

    /// None for a tombstone, and with a warning for a value that cannot be decoded.
    async fn decode_value(
        &mut self,
        fetched: &FetchedBatch,
        record: &RecordView,
        purpose: Purpose,
    ) -> Result<Option<Json>, CliError> {
        let Some(raw) = &record.value else { return Ok(None) };
        Ok(match self.decoder.decode(raw, header(record, VALUE_SCHEMA_HEADER), purpose).await? {
            Decoded::Unframed => Some(Json { text: raw.clone(), ..Json::default() }),
            Decoded::Json(json) => Some(json),
            Decoded::Failed(reason) => {
                self.warn_undecodable(fetched, record, &reason);
                None
            }
        })
    }

    /// Resets the counts before the same records are read again.
    pub(crate) fn restart(&mut self) {
        (self.criteria.misses, self.undecodable, self.not_json) = (MissHint::default(), 0, 0);
    }

    /// Reports on stderr what the output lacks, and why it is empty. `if_undecodable` says what the command has done
    /// with values that could not be decoded.
    pub(crate) fn report(&self, matched: u64, if_undecodable: &str) {
        let wheres = &self.selection.wheres;
        if self.undecodable > 0 {
            let result = if wheres.is_empty() { if_undecodable } else { "skipped by --where" };
            eprintln!(
                "hanzo-stream: warning: values that could not be decoded and were {result}: {}",
                self.undecodable
            );
        }
        if matched > 0 {
            return;
        }
        if self.found_headers == Some(false) {
            let wanted = self.selection.headers.join("' and '");
            eprintln!(
                "hanzo-stream: no record matched; none has the header '{}' (--header takes NAME or NAME=VALUE)",
                escaped(&wanted)
            );
        }
        if self.not_json > 0 {
            eprintln!(
                "hanzo-stream: no record matched; values that are not JSON and name no schema: {}",
                self.not_json
            );
        }
        if let Some(hint) = self.criteria.hint() {
            eprintln!("hanzo-stream: no record matched; {}", escaped(&hint));
        }
    }

    /// The only place that parses a value. None if it is not JSON, or does not pass `--where`.
    fn matching_fields(&mut self, json: Json) -> Option<RecordJson> {
        let Some(value) = json.value.or_else(|| parse_json(&json.text)) else {
            self.not_json += 1;
            return None;
        };

        let mut fields = RecordJson::new(value, json.with_decimals.as_deref()).with_wrappers(json.is_protobuf);
        if !self.criteria.check_fields(&fields) {
            return None;
        }
        fields.keep_digits(&json.text, &self.paths);
        Some(fields)
    }

    fn warn_undecodable(&mut self, fetched: &FetchedBatch, record: &RecordView, reason: &str) {
        self.undecodable += 1;
        if self.undecodable <= WARNINGS_MAX {
            let (FetchedBatch { topic, partition, .. }, offset) = (fetched, fetched.batch.offset_of(record));
            eprintln!("hanzo-stream: warning: cannot decode {topic}-{partition} offset {offset}: {}", escaped(reason));
        }
    }
}

fn header<'a>(record: &'a RecordView, name: &[u8]) -> Option<&'a [u8]> {
    record.headers.iter().find(|header| header.key == name)?.value.as_deref()
}
