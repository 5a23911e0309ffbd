// What the console needs until the cluster has format 5. Before that, a list goes through the partitions one after another.

import {list} from './api.js';
import {pageSize} from './parts.js';
import {preview} from './record.js';

const sampled = 1000; // records of all partitions

const newestFirst = (a, b) => Date.parse(b.append_time) - Date.parse(a.append_time) || a.partition - b.partition || b.offset - a.offset;

// sampleNewest returns about the newest records of a topic, from the last few of each partition.
export async function sampleNewest(topic, partitions, signal) {
  const records = [];
  for (let rest = {from: -Math.min(pageSize, Math.floor(sampled / partitions))}; rest && records.length < 2 * sampled;) {
    const page = await list(`topics/${topic}/records`, {...rest, n: sampled, preview, with_times: true}, signal);
    records.push(...page.records);
    rest = page.rest;
  }
  return records.sort(newestFirst).slice(0, pageSize);
}
