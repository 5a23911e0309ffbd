// The driver of KafkaJS. ../../README.md describes its arguments and lines.
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const [command, ...args] = process.argv.slice(2);
/** @type {Record<string, string>} */
const options = Object.fromEntries(args.map((arg) => arg.split(/=(.*)/)));
const topic = options.topic;

function newClient() {
  /** @type {import("kafkajs").KafkaConfig} */
  const config = {
    brokers: [options.broker],
    logCreator: () => (entry) => console.error(JSON.stringify(entry.log)), // the standard output is for records
  };
  if (options.token) {
    config.ssl = { ca: readFileSync(options.ca) };
    config.sasl = { mechanism: "plain", username: "anyone", password: options.token };
  }
  return new kafkajs.Kafka(config);
}

/** @param {string} field */
function decode(field) {
  return field === "-" ? null : Buffer.from(field, "hex");
}

/** @param {Buffer | string | null | undefined} bytes */
function encode(bytes) {
  return bytes?.toString("hex") ?? "-";
}

/** @param {string} line */
function parse(line) {
  const [timestamp, key, value, ...rest] = line.split(",").slice(2);
  /** @type {Record<string, Buffer[]>} */
  const headers = {};
  for (let i = 0; i < rest.length; i += 2) {
    headers[rest[i]] ??= [];
    headers[rest[i]].push(Buffer.from(rest[i + 1], "hex"));
  }
  return { timestamp, key: decode(key), value: decode(value), headers };
}

/** @param {import("kafkajs").EachMessagePayload} payload */
function format({ partition, message }) {
  const fields = [partition, message.offset, message.timestamp, encode(message.key), encode(message.value)];
  for (const [name, values] of Object.entries(message.headers ?? {})) {
    for (const value of [values].flat()) {
      fields.push(name, encode(value));
    }
  }
  return fields.join(",");
}

async function produce() {
  const compression = options.codec === "gzip" ? kafkajs.CompressionTypes.GZIP : undefined;
  const producer = newClient().producer();
  await producer.connect();
  let messages = [];
  for await (const line of createInterface({ input: process.stdin })) {
    if (line === "") {
      await producer.send({ topic, compression, messages });
      messages = [];
    } else {
      messages.push(parse(line));
    }
  }
  await producer.disconnect();
}

async function consume() {
  const consumer = newClient().consumer({ groupId: options.group });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  let left = Number(options.count);
  const finished = new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer.on(consumer.events.END_BATCH_PROCESS, (event) => {
      if (left <= 0) resolve(event);
    });
  });
  await consumer.run({
    eachMessage: async (payload) => {
      console.log(format(payload));
      left--;
    },
  });
  await finished;
  await consumer.disconnect();
}

async function search() {
  const admin = newClient().admin();
  await admin.connect();
  const [{ high }] = await admin.fetchTopicOffsets(topic);
  for (const time of options.times.split(",")) {
    const [{ offset }] = await admin.fetchTopicOffsetsByTimestamp(topic, Number(time));
    console.log(offset === high ? "-1" : offset); // KafkaJS replaces the broker's -1 by the end
  }
  await admin.disconnect();
}

async function transact() {
  const producer = newClient().producer({ transactionalId: topic, maxInFlightRequests: 1 });
  await producer.connect();
  let transaction;
  for await (const line of createInterface({ input: process.stdin })) {
    const [step, argument] = line.split(" ");
    if (step === "begin" || transaction === undefined) {
      transaction = await producer.transaction();
    } else if (step === "send") {
      await transaction.send({ topic, messages: [{ value: argument }] });
    } else if (step === "offset") {
      await transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions: [{ partition: 0, offset: argument }] }] });
    } else if (step === "commit") {
      await transaction.commit();
    } else {
      await transaction.abort();
    }
    console.log("ok");
  }
  await producer.disconnect();
}

/** @type {Record<string, () => Promise<void>>} */
const commands = { produce, consume, search, transact };
await commands[command]();
