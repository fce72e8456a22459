//! `/api/v1`: what it answers, as an OpenAPI document. The table here is also what the API goes by: a path that is not in it is not answered.

use schemars::JsonSchema;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::access::{Access, Rights};
use super::broker::BrokerPage;
use super::change::Effect;
use super::clients::ClientsPage;
use super::dead_letters::{LetterTopic, Letters};
use super::find::Found;
use super::history::Past;
use super::model::{Cluster, Group, GroupRow, Overview, Topic, TopicRow, Transaction};
use super::parts::missing::Listing;
use super::parts::table::Rows;
use super::record::Messages;
use super::schemas::{Schema, Subject};

/// A request that the API answers.
pub(super) struct Route {
    /// The `operationId`. Generated clients name their methods after it, so a released one must not change.
    id: &'static str,
    method: &'static str,
    /// Behind `/api/v1`; names in braces are parts of the path.
    path: &'static str,
    does: &'static str,
    /// Behind the question mark, or in the JSON object that is sent: names, types and meanings.
    takes: &'static [Parameter],
    gives: fn(&mut SchemaGenerator) -> schemars::Schema,
}

pub(super) type Parameter = (&'static str, &'static str, &'static str);

impl Route {
    /// A `POST` that previews or makes a change.
    pub(super) const fn change(
        id: &'static str,
        path: &'static str,
        does: &'static str,
        takes: &'static [Parameter],
    ) -> Route {
        Route { id, method: "post", path, does, takes, gives: of::<Effect> }
    }

    fn parameters(&self) -> impl Iterator<Item = &Parameter> {
        self.takes.iter().chain((self.method == "post").then_some(&PLAN))
    }
}

const TABLE: &[(&str, &str, &str)] = &[
    ("q", "string", "Only rows whose name contains this text."),
    ("sort", "string", "The column to sort by; a leading minus sorts in descending order."),
    ("page", "integer", "The page number; a page has 100 rows."),
];
pub(super) const EXECUTE: (&str, &str, &str) =
    ("execute", "boolean", "Whether to make the change; without it the response is a preview.");
const PLAN: Parameter = (
    "plan",
    "string",
    "Instead of `execute`: the token of a preview with the same fields. Status 409 is a new preview.",
);
pub(super) const CONFIRM: (&str, &str, &str) =
    ("confirm", "string", "The name of what is changed; required for an irreversible or risky change.");
const CONFIGURATION: (&str, &str, &str) =
    ("configuration", "object", "Keys and values, such as 7d for retention.ms; an empty value restores the default.");
const KIND: (&str, &str, &str) = ("type", "string", "`JSON`, `AVRO` or `PROTOBUF`.");
const TEXT: (&str, &str, &str) = ("schema", "string", "The schema's text.");
const USES: (&str, &str, &str) = ("uses", "array", "Schema references: `NAME=SUBJECT:VERSION`.");

fn of<T: JsonSchema>(generator: &mut SchemaGenerator) -> schemars::Schema {
    generator.subschema_for::<T>()
}

const ROUTES: &[Route] = &[
    Route {
        id: "getOverview",
        method: "get",
        path: "/overview",
        does: "Cluster health, problems and totals.",
        takes: &[],
        gives: of::<Overview>,
    },
    Route {
        id: "listTopics",
        method: "get",
        path: "/topics",
        does: "The topics, internal ones last.",
        takes: &[TABLE[0], TABLE[1], TABLE[2], ("internal", "string", "`yes` includes the coordinators' topics.")],
        gives: of::<Listing<TopicRow>>,
    },
    Route {
        id: "createTopic",
        method: "post",
        path: "/topics",
        does: "Creates a topic.",
        takes: &[
            ("name", "string", "The topic's name."),
            ("partitions", "integer", "The partition count; by default `num.partitions`."),
            ("replicas", "integer", "The replication factor; by default `default.replication.factor`."),
            ("retention", "string", "`retention.ms` with a unit, such as `14d`, or `forever`."),
            CONFIGURATION,
            EXECUTE,
        ],
        gives: of::<Effect>,
    },
    Route {
        id: "getTopic",
        method: "get",
        path: "/topics/{topic}",
        does: "One topic.",
        takes: &[],
        gives: of::<Topic>,
    },
    Route {
        id: "alterTopicConfiguration",
        method: "post",
        path: "/topics/{topic}/configuration",
        does: "Alters a topic's configuration.",
        takes: &[CONFIGURATION, CONFIRM, EXECUTE],
        gives: of::<Effect>,
    },
    Route {
        id: "addPartitions",
        method: "post",
        path: "/topics/{topic}/partitions",
        does: "Adds partitions.",
        takes: &[("partitions", "integer", "The new total number of partitions."), CONFIRM, EXECUTE],
        gives: of::<Effect>,
    },
    Route {
        id: "purgeTopic",
        method: "post",
        path: "/topics/{topic}/purge",
        does: "Deletes all records of a topic, or those before a time, and keeps the topic.",
        takes: &[
            ("partition", "integer", "Only this partition."),
            ("before", "string", "Only below each partition's first record at or after this time."),
            CONFIRM,
            EXECUTE,
        ],
        gives: of::<Effect>,
    },
    Route {
        id: "deleteTopic",
        method: "post",
        path: "/topics/{topic}/delete",
        does: "Deletes a topic with its records.",
        takes: &[CONFIRM, EXECUTE],
        gives: of::<Effect>,
    },
    Route {
        id: "produceRecord",
        method: "post",
        path: "/topics/{topic}/send",
        does: "Produces a record.",
        takes: &[
            ("key", "string", "Null without it."),
            ("key_format", "string", "As `format`, with the subject `TOPIC-key`."),
            ("value", "string", "Text, or JSON for a schema; null is a tombstone."),
            ("format", "string", "`auto` (the topic's schema, if any), `schema`, `text` or `base64`."),
            ("message", "string", "The Protobuf message type; without it, the value's `@type` or the schema's first."),
            ("tombstone", "boolean", "Whether the value is null."),
            ("headers", "object", "Names with their values."),
            ("partition", "integer", "The key's partition without it."),
            (
                "source",
                "string",
                "`PARTITION:OFFSET` of a record to resend; it supplies what is not given. A dead letter's record goes to its original topic.",
            ),
            ("trust", "array", "The writer of that dead letter, if it may not write the original topic."),
            EXECUTE,
        ],
        gives: of::<Effect>,
    },
    Route {
        id: "listMessages",
        method: "get",
        path: "/topics/{topic}/messages",
        does: "Records of a topic: a page, a piece of a search, or a download.",
        takes: super::messages::PARAMETERS,
        gives: of::<Messages>,
    },
    Route {
        id: "listGroups",
        method: "get",
        path: "/groups",
        does: "The consumer groups.",
        takes: TABLE,
        gives: of::<Listing<GroupRow>>,
    },
    Route {
        id: "getGroup",
        method: "get",
        path: "/groups/{group}",
        does: "One group.",
        takes: &[],
        gives: of::<Group>,
    },
    Route {
        id: "resetOffsets",
        method: "post",
        path: "/groups/{group}/offsets",
        does: "Resets the offsets of a group without active members.",
        takes: &[
            ("to", "string", "`earliest`, `latest`, `time`, `by` or `offset`."),
            ("time", "string", "With `time`: 2026-01-31T09:00:00Z, or 2h for two hours ago."),
            ("by", "integer", "With `by`: the number of records to skip; negative rewinds."),
            ("offset", "integer", "With `offset`."),
            ("topic", "string", "Only this topic."),
            ("partition", "integer", "Only this partition of `topic`."),
            (
                "offsets",
                "array",
                "Instead of `to`: `TOPIC:PARTITION=OFFSET` for each partition. `none` deletes an offset.",
            ),
            EXECUTE,
        ],
        gives: of::<Effect>,
    },
    Route {
        id: "deleteGroup",
        method: "post",
        path: "/groups/{group}/delete",
        does: "Deletes a group and its committed offsets.",
        takes: &[CONFIRM, EXECUTE],
        gives: of::<Effect>,
    },
    Route {
        id: "listTransactions",
        method: "get",
        path: "/transactions",
        does: "Open transactions, the oldest first.",
        takes: TABLE,
        gives: of::<Listing<Transaction>>,
    },
    Route {
        id: "listClients",
        method: "get",
        path: "/clients",
        does: "The clients of all brokers, the metrics that they push, and rejected connections and requests.",
        takes: &[
            TABLE[0],
            TABLE[1],
            TABLE[2],
            ("instance", "string", "The client instance whose metrics are included."),
        ],
        gives: of::<ClientsPage>,
    },
    Route {
        id: "getHistory",
        method: "get",
        path: "/history",
        does: "The recent history of a broker, the cluster, a topic or a group.",
        takes: &[
            ("hours", "integer", "1 (the default), 6 or 24."),
            ("broker", "string", "A broker's id, or `all` for the cluster; by default the broker that responds."),
            ("topic", "string", "This topic's incoming records."),
            ("group", "string", "This group's lag."),
        ],
        gives: of::<Past>,
    },
    Route {
        id: "getCluster",
        method: "get",
        path: "/cluster",
        does: "Brokers, quorum and log directories.",
        takes: &[],
        gives: of::<Cluster>,
    },
    Route {
        id: "getBroker",
        method: "get",
        path: "/cluster/brokers/{broker}",
        does: "One broker, with its log directories, a page of its partitions, and its configuration.",
        takes: TABLE,
        gives: of::<BrokerPage>,
    },
    Route {
        id: "listReassignments",
        method: "get",
        path: "/cluster/reassignments",
        does: "The reassignments in progress.",
        takes: &[],
        gives: of::<super::Reassignments>,
    },
    Route {
        id: "listBackups",
        method: "get",
        path: "/cluster/backups",
        does: "The lag of each broker's backup, the changes that can be undone, and the kept backups.",
        takes: &[],
        gives: of::<super::Backups>,
    },
    Route {
        id: "getChecklist",
        method: "get",
        path: "/cluster/checklist",
        does: "The brokers' verdicts on the items of `cluster check`.",
        takes: &[],
        gives: of::<super::Checklist>,
    },
    Route {
        id: "listSubjects",
        method: "get",
        path: "/schemas",
        does: "Subjects of the schema registry.",
        takes: TABLE,
        gives: of::<Rows<Subject>>,
    },
    Route {
        id: "registerSchema",
        method: "post",
        path: "/schemas",
        does: "Registers a schema.",
        takes: &[("subject", "string", "The subject, such as `orders-value`."), KIND, TEXT, USES, EXECUTE],
        gives: of::<Effect>,
    },
    Route {
        id: "getSchema",
        method: "get",
        path: "/schemas/{subject}",
        does: "A schema.",
        takes: &[
            ("version", "integer", "By default the latest."),
            ("with", "integer", "Another version, whose text is returned for comparison."),
        ],
        gives: of::<Schema>,
    },
    Route {
        id: "registerSchemaVersion",
        method: "post",
        path: "/schemas/{subject}/register",
        does: "Registers a new version of a schema.",
        takes: &[KIND, TEXT, USES, EXECUTE],
        gives: of::<Effect>,
    },
    Route {
        id: "listDeadLetterTopics",
        method: "get",
        path: "/dead-letters",
        does: "The dead-letter topics.",
        takes: TABLE,
        gives: of::<Listing<LetterTopic>>,
    },
    Route {
        id: "getDeadLetters",
        method: "get",
        path: "/dead-letters/{letters}",
        does: "A dead-letter topic's newest records, counted by reason.",
        takes: &[],
        gives: of::<Letters>,
    },
    Route {
        id: "replayDeadLetters",
        method: "post",
        path: "/dead-letters/{letters}/replay",
        does: "Replays dead letters; they are validated again.",
        takes: &[
            ("topic", "string", "Only dead letters from this source topic."),
            ("reason", "string", "Only dead letters whose reason contains this text."),
            ("again", "boolean", "Whether to include dead letters that were replayed before."),
            ("force", "boolean", "Whether to include damaged ones, and those that still fail after three replays."),
            (
                "trust",
                "array",
                "Writers whose dead letters are sent without their Write on the target: `User:NAME` or `unknown`.",
            ),
            EXECUTE,
        ],
        gives: of::<Effect>,
    },
    Route {
        id: "getAccess",
        method: "get",
        path: "/access",
        does: "Users and quotas.",
        takes: &[],
        gives: of::<Access>,
    },
    Route {
        id: "getPrincipal",
        method: "get",
        path: "/access/{principal}",
        does: "A principal's ACLs, and optionally an authorization check.",
        takes: &[
            ("operation", "string", "The operation to check, such as `read`."),
            ("type", "string", "`topic`, `group` or `cluster`."),
            ("name", "string", "The resource name."),
        ],
        gives: of::<Rights>,
    },
    Route {
        id: "findByName",
        method: "get",
        path: "/find",
        does: "Finds topics and groups by name.",
        takes: &[("q", "string", "A part of the name.")],
        gives: of::<Found>,
    },
];

/// An error response.
#[derive(Serialize, JsonSchema)]
struct Error {
    /// The error message.
    #[allow(dead_code, reason = "only its schema is used")]
    error: String,
}

/// Whether the API answers this.
pub(super) fn knows(method: &str, parts: &[&str]) -> bool {
    route(method, parts).is_some()
}

/// What is wrong with a request that names something that is not taken.
pub(super) fn stranger<'a>(method: &str, parts: &[&str], mut names: impl Iterator<Item = &'a str>) -> Option<String> {
    let known: Vec<&str> = route(method, parts)?.parameters().map(|(name, ..)| *name).collect();
    let name = names.find(|name| !known.contains(name))?;
    let others = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Some(format!("Unknown parameter {name}; valid parameters: {others}."))
}

fn routes() -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().chain(super::edit::ROUTES.into_iter().flatten())
}

fn route(method: &str, parts: &[&str]) -> Option<&'static Route> {
    let fits = |path: &str| {
        let wanted: Vec<&str> = path.split('/').skip(1).collect();
        wanted.len() == parts.len()
            && wanted.iter().zip(parts).all(|(wanted, part)| wanted.starts_with('{') || wanted == part)
    };
    routes().find(|route| route.method == method && fits(route.path))
}

/// The OpenAPI document.
pub(super) fn document(path_prefix: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut generator = settings.into_generator();
    let error = answer("An error.", generator.subschema_for::<Error>());
    let mut paths = Map::new();
    for route in routes() {
        let gives = (route.gives)(&mut generator);
        let operation = operation(route, gives, &error);
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "hanzo-stream console",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The web console's data and actions. Each user's ACLs apply.",
        },
        "servers": [{"url": format!("{path_prefix}/api/v1")}],
        "security": [{}, {"password": []}, {"token": []}],
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": {
                "password": {"type": "http", "scheme": "basic"},
                "token": {"type": "http", "scheme": "bearer"},
            },
        },
    })
}

fn answer(description: &str, schema: schemars::Schema) -> Value {
    json!({"description": description, "content": {"application/json": {"schema": schema}}})
}

fn operation(route: &Route, gives: schemars::Schema, error: &Value) -> Value {
    let names = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> =
        names.map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}})).collect();
    let mut operation = json!({
        "operationId": route.id,
        "summary": route.does,
        "responses": {"200": answer("Success.", gives), "default": error},
    });
    if route.method == "get" {
        parameters.extend(route.takes.iter().map(
            |(name, kind, does)| json!({"name": name, "in": "query", "description": does, "schema": {"type": kind}}),
        ));
    } else {
        let field =
            |(name, kind, does): &(&str, &str, &str)| ((*name).to_owned(), json!({"type": kind, "description": does}));
        let properties: Map<String, Value> = route.parameters().map(field).collect();
        let schema = json!({"type": "object", "properties": properties});
        operation["requestBody"] = json!({"required": true, "content": {"application/json": {"schema": schema}}});
    }
    operation["parameters"] = parameters.into();
    operation
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_known_by_their_shape() {
        assert!(knows("get", &["topics"]) && knows("get", &["topics", "a", "messages"]) && knows("post", &["topics"]));
        assert!(!knows("get", &["topics", "a", "delete"]) && !knows("post", &["cluster"]) && !knows("get", &[]));
    }

    #[test]
    fn every_reference_of_the_document_leads_somewhere() {
        let document = document("");
        let text = document.to_string();
        let references: Vec<&str> =
            text.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert!(references.len() > 20);
        for reference in references {
            assert!(document.pointer(reference).is_some(), "{reference}");
        }
        assert_eq!(document["paths"]["/topics/{topic}"]["get"]["parameters"][0]["name"], "topic");
    }
}
