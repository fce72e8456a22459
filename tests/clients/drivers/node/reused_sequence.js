// BOOTSTRAP TOPIC: sends to two partitions, of which the second refuses, and then a new record to the first. Prints each outcome.
const { Kafka, Partitioners, logLevel } = require('kafkajs')

async function main(bootstrap, topic) {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: 30000, retry: { initialRetryTime: 100 } })
  const newProducer = async () => {
    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, idempotent: true, maxInFlightRequests: 1 })
    await producer.connect()
    return producer
  }
  const send = (producer, messages) => producer.send({ topic, acks: -1, messages }).then(() => 'stored', error => error.type ?? String(error))

  const first = await newProducer()
  console.log(await send(first, [{ partition: 0, value: '1' }, { partition: 1, value: 'invalid' }]))
  console.log(await send(first, [{ partition: 0, value: '2' }]))
  await first.disconnect()

  const second = await newProducer()
  console.log(await send(second, [{ partition: 0, value: '2' }]))
  await second.disconnect()
}

main(...process.argv.slice(2)).catch(error => {
  console.error(error)
  process.exit(1)
})
