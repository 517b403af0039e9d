// franz-go's registry client and Serde, for compat/run gateway-registry. It runs in ../schemas.
//
//	franz-registry write BROKER REGISTRY                one order to go-plain-{avro,protobuf,json}
//	franz-registry read BROKER REGISTRY COUNT TOPIC...  prints COUNT records as [topic, order]
//	franz-registry manage BROKER REGISTRY               checks the rest of the client
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strconv"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	Item  string `avro:"item" json:"item"`
	Price struct {
		Cents    int    `avro:"cents" json:"cents"`
		Currency string `avro:"currency" json:"currency"`
	} `avro:"price" json:"price"`
}

// The position of Order in order.proto.
const orderIndex = 1

var formats = []struct {
	name, extension, reference string
	schemaType                 sr.SchemaType
}{
	{"avro", "avsc", "shop.Money", sr.TypeAvro},
	{"json", "json", "money.json", sr.TypeJSON},
	{"protobuf", "proto", "money.proto", sr.TypeProtobuf},
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	broker, registry := os.Args[2], must(sr.NewClient(sr.URLs(os.Args[3])))
	switch os.Args[1] {
	case "write":
		write(ctx, broker, registry)
	case "read":
		read(ctx, broker, registry, must(strconv.Atoi(os.Args[4])), os.Args[5:])
	case "manage":
		manage(ctx, registry)
	default:
		panic("unknown verb")
	}
}

func write(ctx context.Context, broker string, registry *sr.Client) {
	client := must(kgo.NewClient(kgo.SeedBrokers(broker)))
	defer client.Close()
	sent := order{Item: "go-plain"}
	sent.Price.Cents, sent.Price.Currency = 250, "EUR"
	for _, format := range formats {
		load := func(name string) sr.Schema {
			text := must(os.ReadFile(name + "." + format.extension))
			return sr.Schema{Schema: string(text), Type: format.schemaType}
		}
		money := must(registry.CreateSchema(ctx, "money."+format.extension, load("money")))
		schema, topic := load("order"), "go-plain-"+format.name
		schema.References = []sr.SchemaReference{
			{Name: format.reference, Subject: money.Subject, Version: money.Version},
		}
		id := must(registry.CreateSchema(ctx, topic+"-value", schema)).ID
		record := &kgo.Record{Topic: topic, Value: must(serdeOf(ctx, registry, id).Encode(sent))}
		expect(client.ProduceSync(ctx, record).FirstErr(), nil)
	}
}

func read(ctx context.Context, broker string, registry *sr.Client, count int, topics []string) {
	client := must(kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics(topics...)))
	defer client.Close()
	for count > 0 {
		fetches := client.PollFetches(ctx)
		expect(fetches.Err(), nil)
		for _, record := range fetches.Records() {
			id, _, err := new(sr.ConfluentHeader).DecodeID(record.Value)
			var received order
			expect(serdeOf(ctx, registry, must(id, err)).Decode(record.Value, &received), nil)
			fmt.Println(string(must(json.Marshal([]any{record.Topic, received}))))
			count--
		}
	}
}

// serdeOf builds the codec from the texts that the registry returns.
func serdeOf(ctx context.Context, registry *sr.Client, id int) *sr.Serde {
	schema := must(registry.SchemaByID(ctx, id))
	reference := schema.References[0]
	imported := must(registry.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema
	options := []sr.EncodingOpt{sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal)}
	switch schema.Type {
	case sr.TypeAvro:
		options = avroOptions(imported.Schema, schema.Schema)
	case sr.TypeProtobuf:
		sources := map[string]string{reference.Name: imported.Schema, "order.proto": schema.Schema}
		options = protobufOptions(ctx, sources)
	}
	serde := sr.NewSerde()
	serde.Register(id, order{}, options...)
	return serde
}

func avroOptions(imported, text string) []sr.EncodingOpt {
	names := &avro.SchemaCache{}
	must(avro.ParseWithCache(imported, "", names))
	schema := must(avro.ParseWithCache(text, "", names))
	return []sr.EncodingOpt{
		sr.EncodeFn(func(v any) ([]byte, error) { return avro.Marshal(schema, v) }),
		sr.DecodeFn(func(data []byte, v any) error { return avro.Unmarshal(schema, data, v) }),
	}
}

func protobufOptions(ctx context.Context, sources map[string]string) []sr.EncodingOpt {
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(sources)}
	files := must((&protocompile.Compiler{Resolver: resolver}).Compile(ctx, "order.proto"))
	message := dynamicpb.NewMessage(files[0].Messages().Get(orderIndex))
	return []sr.EncodingOpt{
		sr.Index(orderIndex),
		sr.EncodeFn(func(v any) ([]byte, error) {
			expect(protojson.Unmarshal(must(json.Marshal(v)), message), nil)
			return proto.Marshal(message)
		}),
		sr.DecodeFn(func(data []byte, v any) error {
			expect(proto.Unmarshal(data, message), nil)
			return json.Unmarshal(must(protojson.Marshal(message)), v)
		}),
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect(actual, expected any) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("expected %v, got %v", expected, actual))
	}
}
