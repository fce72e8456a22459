//! Selects records by key, by headers and by filters on the value, and decodes them for `--decode`.

use stream_admin::record::has_header;
use stream_client::{Client, FetchedBatch};
use stream_codec::batch::RecordView;
use stream_schema::{KEY_SCHEMA_HEADER, MissHint, RecordJson, VALUE_SCHEMA_HEADER, parse_json};

use super::decoder::{Decoded, Decoder, Json, Purpose};
use super::selection::Selection;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::escaped;

/// Undecodable values that get a warning of their own.
const WARNINGS_MAX: u64 = 5;

pub(crate) struct Filter<'a> {
    selection: &'a Selection,
    decoder: Decoder<'a>,
    decodes_values: bool,
    /// What the caller does with decoded values.
    purpose: Purpose,
    hint: MissHint,
    undecodable: u64,
    not_json: u64,
    /// Whether any record has passed `--header`; none before the first record.
    found_headers: Option<bool>,
}

impl<'a> Filter<'a> {
    pub(crate) fn new(client: &'a Client, connection: &'a ConnectionArguments, selection: &'a Selection) -> Filter<'a> {
        Filter {
            selection,
            decoder: Decoder::new(client, connection, selection.registry.as_deref()),
            decodes_values: selection.decode || selection.decimals,
            purpose: Purpose::Printing { shows_decimals: selection.decimals },
            hint: MissHint::default(),
            undecodable: 0,
            not_json: 0,
            found_headers: None,
        }
    }

    /// For a caller that prints no values. If it reads their fields, it gets them decoded, with decimals as numbers.
    pub(crate) fn for_fields(self, reads_fields: bool) -> Filter<'a> {
        Filter { decodes_values: reads_fields, purpose: Purpose::Fields, ..self }
    }

    /// The record after decoding; none if it does not match.
    pub(crate) async fn apply(
        &mut self,
        fetched: &FetchedBatch,
        mut record: RecordView,
    ) -> Result<Option<RecordView>, CliError> {
        let Selection { headers, wheres, .. } = self.selection;
        if !headers.iter().all(|wanted| has_header(&record, wanted)) {
            self.found_headers = self.found_headers.or(Some(false));
            return Ok(None);
        }
        self.found_headers = Some(true);

        if !self.apply_to_key(&mut record).await? {
            return Ok(None);
        }

        let mut fields = None;
        if !wheres.is_empty() {
            let Some(mut json) = self.decode_value(fetched, &record, Purpose::Fields).await? else { return Ok(None) };
            if !self.matches(&mut json) {
                return Ok(None);
            }
            fields = Some(json);
        }

        if self.decodes_values {
            let json = match (self.purpose, fields) {
                (Purpose::Fields, Some(json)) => Some(json),
                _ => self.decode_value(fetched, &record, self.purpose).await?,
            };
            record.value = json.map(Json::into_text).or(record.value);
        }
        Ok(Some(record))
    }

    /// Decodes the key for `--decode`, and returns whether it passes `--key` in any of its forms.
    async fn apply_to_key(&mut self, record: &mut RecordView) -> Result<bool, CliError> {
        let Selection { key: wanted, decode, decimals, .. } = self.selection;
        let is_wanted = |key: &[u8]| wanted.as_ref().is_none_or(|wanted| wanted.as_bytes() == key);
        let Some(raw) = record.key.clone() else { return Ok(wanted.is_none()) };
        if !(*decode || *decimals) {
            return Ok(is_wanted(&raw));
        }

        // A key is printed and counted as a whole, so two of different types must stay apart.
        let header = header(record, KEY_SCHEMA_HEADER);
        let printing = Purpose::Printing { shows_decimals: *decimals };
        let Decoded::Json(json) = self.decoder.decode(&raw, header, printing).await? else {
            return Ok(is_wanted(&raw));
        };
        let decoded = json.into_text();

        let mut has_key = is_wanted(&raw) || is_wanted(&decoded);
        if !has_key && let Decoded::Json(plain) = self.decoder.decode(&raw, header, Purpose::Fields).await? {
            has_key = is_wanted(&plain.text) || plain.with_decimals == *wanted;
        }
        record.key = Some(decoded);
        Ok(has_key)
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
        (self.hint, self.undecodable, self.not_json) = (MissHint::default(), 0, 0);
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
        if let Some(hint) = self.hint.text(wheres) {
            eprintln!("hanzo-stream: no record matched; {}", escaped(&hint));
        }
    }

    fn matches(&mut self, json: &mut Json) -> bool {
        let Some(value) = json.value.take().or_else(|| parse_json(&json.text)) else {
            self.not_json += 1;
            return false;
        };

        let value = RecordJson::new(value, json.with_decimals.as_deref());
        let is_match = self.selection.wheres.iter().all(|filter| filter.finds(&value));
        if !is_match {
            self.hint.observe(&self.selection.wheres, &value);
        }
        is_match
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
