//! The XML of object stores, as far as we read it. Unknown elements are ignored.

use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Deserialize;

/// A page of a listing, by the name of its root element.
#[derive(Deserialize)]
pub(crate) enum Listing {
    /// Of S3 and Google.
    ListBucketResult(BucketPage),
    /// Of Azure.
    EnumerationResults(BlobPage),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct BucketPage {
    #[serde(default)]
    pub(crate) contents: Vec<Object>,
    pub(crate) next_continuation_token: Option<String>,
    pub(crate) is_truncated: Option<String>,
}

/// The values stay text, so that an odd object of another program cannot fail the listing.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Object {
    pub(crate) key: String,
    pub(crate) last_modified: Option<String>,
    pub(crate) size: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct BlobPage {
    #[serde(default)]
    pub(crate) blobs: Blobs,
    pub(crate) next_marker: Option<String>,
}

#[derive(Default, Deserialize)]
pub(crate) struct Blobs {
    #[serde(default, rename = "Blob")]
    pub(crate) entries: Vec<Blob>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Blob {
    pub(crate) name: BlobName,
    #[serde(default)]
    pub(crate) properties: BlobProperties,
}

#[derive(Deserialize)]
pub(crate) struct BlobName {
    /// Set for a name that XML cannot hold.
    #[serde(default, rename = "@Encoded")]
    pub(crate) is_encoded: bool,
    #[serde(default, rename = "$text")]
    pub(crate) text: String,
}

#[derive(Default, Deserialize)]
pub(crate) struct BlobProperties {
    #[serde(rename = "Last-Modified")]
    pub(crate) last_modified: Option<String>,
    #[serde(rename = "Content-Length")]
    pub(crate) content_length: Option<String>,
    #[serde(rename = "ResourceType")]
    pub(crate) resource_type: Option<String>,
}

/// The first `Code` element in an error's text, which ends with the body of the response.
pub(crate) fn error_code(text: &str) -> Option<String> {
    let mut reader = Reader::from_str(text);
    // The text before the body is not escaped.
    reader.config_mut().allow_dangling_amp = true;
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) if start.name().0 == "Code" => {
                return Some(reader.read_text(start.name()).ok()?.into_inner().into_owned());
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}
