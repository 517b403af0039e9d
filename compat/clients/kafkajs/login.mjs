// The kafkajs client of the suite `logins`: BOOTSTRAP CA_FILE, with one login per line of the input.

import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'

const { Kafka, logLevel } = kafkajs
const [bootstrap, authority] = process.argv.slice(2)

async function roundTrip(kafka, topic) {
  const producer = kafka.producer()
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100, retry: { retries: 10 } })
  try {
    await producer.connect()
    await producer.send({ topic, messages: [{ value: topic }] })
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    return await new Promise((resolve, reject) => {
      consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
      consumer.run({ eachMessage: async ({ message }) => resolve(String(message.value)) }).catch(reject)
    })
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()])
  }
}

for (const line of readFileSync(0, 'utf8').trim().split('\n')) {
  const [topic, mechanism, username, password] = line.split('\t')
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, ssl: { ca: readFileSync(authority) },
    connectionTimeout: 30000,
    sasl: { mechanism, username, password, oauthBearerProvider: async () => ({ value: password }) } })
  try {
    console.log((await roundTrip(kafka, topic)) === topic ? 'ok' : 'another record was read')
  } catch (error) {
    // kafkajs takes OAUTHBEARER's error challenge for a success, and fails at its next request.
    const isRefused = error.name === 'KafkaJSSASLAuthenticationError' || /current SASL state/.test(error.message)
    console.log(isRefused ? 'refused' : String(error).replace(/\s+/g, ' '))
  }
}
