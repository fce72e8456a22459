// Two schema registry clients of Go, used as their documents show it, against the registry at the address that is given.
// Prints one line of JSON for each: what was registered, and a record that was written and read again.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/twmb/franz-go/pkg/sr"
)

const schema = `{"type": "object", "properties": {"team_id": {"type": "integer"}}, "additionalProperties": false}`
const changed = `{"type": "object", "properties": {"team_id": {"type": "string"}}, "additionalProperties": false}`

var user, password = os.Getenv("REGISTRY_USER"), os.Getenv("REGISTRY_PASSWORD")

// Usage is what is written.
type Usage struct {
	TeamID int `json:"team_id"`
}

type report struct {
	Client     string `json:"client"`
	ID         int    `json:"id"`
	Version    int    `json:"version"`
	Refused    string `json:"refused"`
	TeamID     int    `json:"team_id"`
	Compatible bool   `json:"compatible"`
}

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return value
}

func franz(url string) report {
	ctx, subject := context.Background(), "franz-value"
	options := []sr.ClientOpt{sr.URLs(url)}
	if user != "" {
		options = append(options, sr.BasicAuth(user, password))
	}
	client := must(sr.NewClient(options...))
	created := must(client.CreateSchema(ctx, subject, sr.Schema{Schema: schema, Type: sr.TypeJSON}))
	_, refused := client.CreateSchema(ctx, subject, sr.Schema{Schema: changed, Type: sr.TypeJSON})
	var coder sr.Serde
	coder.Register(created.ID, Usage{}, sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal))
	var read Usage
	if err := coder.Decode(must(coder.Encode(Usage{TeamID: 7})), &read); err != nil {
		must(0, err)
	}
	fits := must(client.CheckCompatibility(ctx, subject, -1, sr.Schema{Schema: changed, Type: sr.TypeJSON}))
	return report{"franz-go", created.ID, created.Version, fmt.Sprint(refused), read.TeamID, fits.Is}
}

func confluent(url string) report {
	subject := "confluent-value"
	connection := schemaregistry.NewConfig(url)
	if user != "" {
		connection = schemaregistry.NewConfigWithBasicAuthentication(url, user, password)
	}
	client := must(schemaregistry.NewClient(connection))
	id := must(client.Register(subject, schemaregistry.SchemaInfo{Schema: schema, SchemaType: "JSON"}, false))
	_, refused := client.Register(subject, schemaregistry.SchemaInfo{Schema: changed, SchemaType: "JSON"}, false)
	config := jsonschema.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseLatestVersion = false, true
	writer := must(jsonschema.NewSerializer(client, serde.ValueSerde, config))
	reader := must(jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
	payload := must(writer.Serialize("confluent", &Usage{TeamID: 7}))
	var read Usage
	if err := reader.DeserializeInto("confluent", payload, &read); err != nil {
		must(0, err)
	}
	latest := must(client.GetLatestSchemaMetadata(subject))
	fits := must(client.TestCompatibility(subject, latest.Version, schemaregistry.SchemaInfo{Schema: changed, SchemaType: "JSON"}))
	return report{"confluent-kafka-go", id, latest.Version, fmt.Sprint(refused), read.TeamID, fits}
}

func main() {
	for _, client := range []func(string) report{franz, confluent} {
		fmt.Println(string(must(json.Marshal(client(os.Args[1])))))
	}
}
