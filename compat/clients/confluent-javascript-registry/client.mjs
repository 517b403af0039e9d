// Confluent's JavaScript registry client and serializers, for compat/run gateway-registry. It runs
// in ../schemas. kafkajs carries the records, because Confluent's Kafka client has to be compiled.
//
//   client.mjs write BROKER REGISTRY                one order to each javascript-{variant}-{format}
//   client.mjs read BROKER REGISTRY COUNT TOPIC...  prints COUNT records as [topic, order]
//
// The variants `context` and `header` use the context .field and metadata, and the latter GUIDs in
// headers. The suite compiles order.proto to order.binpb, next to this file.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { EventEmitter, on } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'

// The serializers are CommonJS, and must share their copy of the Protobuf library with this file.
const require = createRequire(import.meta.url)
const { create, createFileRegistry, fromBinary } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const confluent = require('@confluentinc/schemaregistry')
const { Kafka, logLevel } = require('kafkajs')

const { VALUE } = confluent.SerdeType
const PRICE = { cents: 250, currency: 'EUR' }
const TIMEOUT_MS = 20_000

const [verb, broker, url, ...operands] = process.argv.slice(2)
const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING })
await { write, read }[verb](...operands)

async function write() {
  const producer = kafka.producer({ allowAutoTopicCreation: false })
  await producer.connect()
  await writeOrders(producer, connect(url), 'plain', { useLatestVersion: true })

  const field = connect(`${url}/contexts/.field`)
  const properties = { owner: 'field' }
  await field.updateDefaultConfig({ defaultMetadata: { properties } })
  const byMetadata = { useLatestWithMetadata: properties }
  await writeOrders(producer, field, 'context', byMetadata)
  await writeOrders(producer, field, 'header', byMetadata, confluent.HeaderSchemaIdSerializer)
  const latest = await field.getLatestWithMetadata('javascript-header-protobuf-value', properties)
  assert.deepEqual(latest.metadata.properties, properties)
  await producer.disconnect()
}

// `selection` tells the serializers for Avro and JSON Schema how to find their registered schema.
async function writeOrders(producer, registry, variant, selection, schemaIdSerializer) {
  const topic = (format) => `javascript-${variant}-${format}`
  await registerOrder(registry, topic('avro'), 'avsc', 'AVRO', 'shop.Money')
  await registerOrder(registry, topic('json'), 'json', 'JSON', 'money.json')
  const descriptors = readFileSync(new URL('order.binpb', import.meta.url))
  const types = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors))

  const order = { item: `javascript-${variant}`, price: PRICE }
  const selecting = { ...selection, schemaIdSerializer }
  // The Protobuf serializer registers its schema and the import by itself.
  const registering = { autoRegisterSchemas: true, schemaIdSerializer, registry: types }
  const cases = {
    avro: [new confluent.AvroSerializer(registry, VALUE, selecting), order],
    json: [new confluent.JsonSerializer(registry, VALUE, { ...selecting, validate: true }), order],
    protobuf: [
      new confluent.ProtobufSerializer(registry, VALUE, registering),
      create(types.getMessage('shop.Order'), order),
    ],
  }
  for (const [format, [serializer, message]] of Object.entries(cases)) {
    const headers = {}
    const value = await serializer.serialize(topic(format), message, headers)
    assert.deepEqual(Object.keys(headers), schemaIdSerializer ? ['__value_schema_id'] : [])
    const send = (to) => producer.send({ topic: topic(to), messages: [{ value, headers }] })
    await send(format)
    await assert.rejects(send(format === 'avro' ? 'json' : 'avro'), { type: 'INVALID_RECORD' })
  }
}

async function registerOrder(registry, topic, extension, schemaType, name) {
  const load = (file) => ({ schemaType, schema: readFileSync(file, 'utf8') })
  const subject = `money.${extension}`
  await registry.register(subject, load(subject))
  const references = [{ name, subject, version: 1 }]
  await registry.register(`${topic}-value`, { ...load(`order.${extension}`), references })
}

async function read(count, ...topics) {
  // A consumer does not need to know the context.
  const registry = connect(url)
  const deserializers = {
    avro: new confluent.AvroDeserializer(registry, VALUE, {}),
    json: new confluent.JsonDeserializer(registry, VALUE, { validate: true }),
    protobuf: new confluent.ProtobufDeserializer(registry, VALUE, {}),
  }
  const withoutTypeNames = (key, value) => (key === '$typeName' ? undefined : value)
  for (const { topic, message } of await consume(Number(count), topics)) {
    const deserializer = deserializers[topic.split('-').at(-1)]
    const order = await deserializer.deserialize(topic, message.value, message.headers)
    console.log(JSON.stringify([topic, order], withoutTypeNames))
  }
}

async function consume(count, topics) {
  const consumer = kafka.consumer({ groupId: randomUUID(), maxWaitTimeInMs: 100 })
  await consumer.connect()
  await consumer.subscribe({ topics, fromBeginning: true })
  const events = new EventEmitter()
  const arrivals = on(events, 'record', { signal: AbortSignal.timeout(TIMEOUT_MS) })
  const eachMessage = async (record) => events.emit('record', record)
  await consumer.run({ autoCommit: false, eachMessage })
  const records = []
  for await (const [record] of arrivals) {
    if (records.push(record) === count) break
  }
  await consumer.disconnect()
  return records
}

function connect(baseURL) {
  return new confluent.SchemaRegistryClient({ baseURLs: [baseURL] })
}
