// The form that appends a record. It ignores the URL's query, so a link cannot prepare a record for someone to send.

import {call} from './api.js';
import {h} from './dom.js';
import {parseKey, size} from './format.js';
import {announce, field, form, submit} from './forms.js';
import {partitionName} from './names.js';
import {go} from './parts.js';
import {topicHeading} from './topics.js';

const maxRecordBytes = 1020 << 10;

const priorities = [['', 'None'], ['1', '1, the most urgent'], ...Array.from('23456789', (digit) => [digit, digit])];

const parseHeaders = (text) => text.split('\n').filter((line) => line.trim()).map((line) => {
  const [, key, value] = line.match(/^\s*([^:=\s][^:=]*)[:=](.*)$/s) ?? [];
  if (!key) throw new Error(`Write the header "${line}" as name: value.`);
  return {key: key.trim(), value: value.trim()};
});

const inBase64 = (bytes) => ({base64: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''))});

async function readFile(file) {
  if (file.size > maxRecordBytes) throw new Error(`The file has ${size(file.size)}, and a record can have ${size(maxRecordBytes)}.`);
  return inBase64(new Uint8Array(await file.arrayBuffer()));
}

export function produceView(view) {
  const {topic, signal} = view;
  let last = {}; // a retry of the same record has the same request id, so it is stored once
  const send = async ({key, headers, value, file, delay, priority}) => {
    if (delay && priority) throw new Error('Give a delay or a priority, not both.');
    if (file && value) throw new Error('Give a value or a file, not both.');
    if (!file && !value && !key && !headers) throw new Error('The record is empty. Give a value, a key or a header.');
    const body = JSON.stringify({
      key: key ? inBase64(parseKey(key)) : undefined, headers: parseHeaders(headers), value: file ? await readFile(file) : value,
      due: delay || undefined, priority: Number(priority) || undefined,
    });
    if (body !== last.body) last = {body, id: 'console-' + crypto.getRandomValues(new Uint32Array(4)).join('-')};
    const {offset, partition} = await call('POST', `topics/${topic}/records`, {}, {
      body, headers: {'Content-Type': 'application/x-ndjson', 'Idempotency-Key': last.id},
    });
    announce(`Appended to ${partitionName(topic, partition)} at offset ${offset}.`);
    if (!signal.aborted) go(`topics/${partitionName(topic, partition)}/records/${offset}`);
  };
  return [topicHeading(view, 'produce'), form('form.stack.card', send,
    field('Value', 'value', {rows: 8, 'data-exact': true}),
    field('Or a file as the value', 'file', {type: 'file'}),
    field('Key', 'key', {'data-exact': true, hint: 'Optional. Text, or bytes like hex 00 2a.'}),
    field('Headers', 'headers', {rows: 2, hint: 'Optional. One on each line, as name: value.'}),
    field('Delay', 'delay', {hint: 'Optional. Queues deliver the record after a duration like 10m, or at a time, which is UTC unless it ends like +01:00.'}),
    field('Priority', 'priority', {options: priorities, hint: 'Queues deliver the record before those without a priority.'}),
    h('div.row', submit('Produce')))];
}
