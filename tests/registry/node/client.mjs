// kafkajs' schema registry client, used as its documents show it, against the registry at the address that is given.
// Prints one line of JSON: what was registered, and a record that was written and read again.
import { SchemaRegistry, SchemaType } from "@kafkajs/confluent-schema-registry";

const usage = (type) => JSON.stringify({
  type: "object", properties: { team_id: { type } }, additionalProperties: false,
});
const { REGISTRY_USER: username, REGISTRY_PASSWORD: password } = process.env;
const registry = new SchemaRegistry({ host: process.argv[2], auth: username && { username, password } });
const subject = "kafkajs-value";
const { id } = await registry.register({ type: SchemaType.JSON, schema: usage("integer") }, { subject });
const refused = await registry
  .register({ type: SchemaType.JSON, schema: usage("string") }, { subject })
  .then(() => "", (error) => error.message);
const { team_id } = await registry.decode(await registry.encode(id, { team_id: 7 }));
const latest = await registry.getLatestSchemaId(subject);
console.log(JSON.stringify({ client: "kafkajs", id, version: 1, refused, team_id, compatible: latest !== id }));
