// Runs the jobs of a logd queue. Put your code in handle. See examples/workers/README.md.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * @typedef {{partition?: number, offset: number, value: string | {base64: string}}} LogRecord
 * @typedef {{record: LogRecord, receipt: string, lease_ms: number}} Delivery
 * @typedef {{receive: {deliveries: Delivery[]}, ack: {results: string[], lease_ms: number}}} Responses
 */

const concurrency = Number(process.env.CONCURRENCY ?? 4);
const graceMs = Number(process.env.GRACE_SECONDS ?? 20) * 1000;
const queueUrl = (process.argv[2] ?? "").replace(/\/$/, "");
const processName = randomUUID();
const stopping = new AbortController();
/** @type {Set<AbortController>} Each controller cancels one job. */
const running = new Set();

/** Makes the job dead at once. After any other error, the queue retries it. */
class GiveUp extends Error {}

/**
 * @param {Buffer} value
 * @param {AbortSignal} signal
 */
async function handle(value, signal) {
  /** @type {{to: string, seconds?: number}} */
  let mail;
  try {
    mail = JSON.parse(value.toString());
  } catch (cause) {
    throw new GiveUp("the job is not JSON", { cause });
  }
  console.log(`sending to ${mail.to}`);
  await sleep((mail.seconds ?? 0) * 1000, null, { signal }); // stands in for slow work
  if (mail.to.endsWith("@example.net")) throw new Error("example.net is down");
  console.log(`sent to ${mail.to}`);
}

/** A response that no retry can change, such as a missing permission. */
class Refused extends Error {}

/**
 * Retries until logd responds. Returns null if the queue is missing, or once `until` is aborted.
 * @template {keyof Responses} Path
 * @param {Path} path
 * @param {Record<string, string>} params
 * @param {AbortSignal} [until]
 * @returns {Promise<Responses[Path] | null>}
 */
async function post(path, params, until) {
  const headers = new Headers({ "Content-Type": "application/json", "Logd-Client": "worker" });
  if (process.env.LOGD_TOKEN) headers.set("Authorization", `Bearer ${process.env.LOGD_TOKEN}`);
  const request = { method: "POST", headers, body: JSON.stringify(params) };
  while (!until?.aborted) {
    try {
      const response = await fetch(`${queueUrl}/${path}`, { ...request, signal: AbortSignal.timeout(10_000) });
      const text = await response.text();
      if (response.ok) return JSON.parse(text);
      const error = `${path}: ${response.status} ${text.trim()}`;
      if (response.status < 500 && ![404, 408, 429].includes(response.status)) throw new Refused(error);
      console.error(error);
      if (response.status === 404) return null;
    } catch (error) {
      if (error instanceof Refused) throw error;
      console.error(`${path}: ${(error instanceof Error && error.cause) || error}`);
    }
    await sleep(500);
  }
  return null;
}

/**
 * Extends the lease until the job is finished, or cancels the job.
 * @param {Delivery} delivery
 * @param {AbortSignal} finished
 * @param {AbortController} cancel
 */
async function keepLease(delivery, finished, cancel) {
  let leaseMs = delivery.lease_ms;
  try {
    while (true) {
      await sleep(Math.min(leaseMs / 3, 10_000), null, { signal: finished });
      const response = await post("ack", { receipts: delivery.receipt, action: "extend" }, finished);
      if (response?.results[0] !== "ok") return;
      leaseMs = response.lease_ms;
    }
  } catch (error) {
    if (!finished.aborted) console.error(error);
  } finally {
    cancel.abort(); // without its lease, the job may be with another worker
  }
}

/**
 * @param {Delivery} delivery
 * @returns {Promise<{action: "done" | "retry" | "give_up" | "release", reason?: string}>}
 */
async function runJob(delivery) {
  if (stopping.signal.aborted) return { action: "release" };
  const { partition, offset, value } = delivery.record;
  const name = partition === undefined ? `job ${offset}` : `job ${offset} of partition ${partition}`;
  const finished = new AbortController();
  const cancel = new AbortController();
  running.add(cancel);
  void keepLease(delivery, finished.signal, cancel);
  try {
    await handle(typeof value === "string" ? Buffer.from(value) : Buffer.from(value.base64, "base64"), cancel.signal);
    return { action: "done" };
  } catch (error) {
    if (cancel.signal.aborted) {
      console.error(`${name} was interrupted`);
      return { action: "release" };
    }
    console.error(`${name} has failed`, error);
    return { action: error instanceof GiveUp ? "give_up" : "retry", reason: String(error).slice(0, 1000) };
  } finally {
    finished.abort();
    running.delete(cancel);
  }
}

async function receiveLoop() {
  // With its own name, a loop gets the same job again if a response is lost.
  // The wait is short because a shutdown lets it end: an aborted receive could leave a job leased.
  const params = { wait: "2s", worker: randomUUID(), process: processName };
  try {
    while (!stopping.signal.aborted) {
      const response = await post("receive", params, stopping.signal);
      if (response === null) await sleep(1000);
      for (const delivery of response?.deliveries ?? []) {
        const outcome = await runJob(delivery);
        await post("ack", { receipts: delivery.receipt, ...outcome });
        if (outcome.action === "retry") await sleep(1000); // a broken worker leaves jobs to healthy ones
      }
    }
  } catch (error) {
    console.error("cannot continue", error);
    process.exitCode = 1;
    stop();
  }
}

function stop() {
  if (stopping.signal.aborted) return;
  stopping.abort();
  console.log("stopping");
  process.off("SIGINT", stop); // a second signal ends the process at once
  process.off("SIGTERM", stop);
  setTimeout(() => running.forEach((cancel) => cancel.abort()), graceMs);
  setTimeout(() => process.exit(1), graceMs + 5000);
}

if (!/^https?:\/\//.test(queueUrl)) {
  console.error("usage: worker.mjs http://localhost:8410/v1/topics/<topic>/queues/<queue>");
  process.exit(1);
}
if (!(concurrency >= 1 && graceMs >= 0)) {
  console.error("CONCURRENCY must be a number from 1 on, and GRACE_SECONDS from 0 on");
  process.exit(1);
}
process.on("SIGINT", stop);
process.on("SIGTERM", stop);
await Promise.all(Array.from({ length: concurrency }, receiveLoop));
process.exit();
