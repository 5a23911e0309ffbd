// @ts-check
// Saves records and jobs as files. Tables have only previews, so a download reads its rows again.

import {call, listRecords, TooLarge} from './api.js';
import {byteOrderMark, csvRow, maxCellLength, textCell} from './csv.js';
import {h, patch} from './dom.js';
import {count, keyText, number, size, wholeText} from './format.js';
import {ask, field} from './forms.js';
import {rowKey} from './names.js';

/**
 * @typedef {string | {base64: string}} Bytes
 * @typedef {{partition?: number, offset: number, time: string, append_time?: string, key?: Bytes, value?: Bytes, headers?: object,
 *   tombstone?: true, due?: string, priority?: number}} LogRecord
 * @typedef {{partition?: number, offset: number, state: string, time?: string, priority?: number, failures: number, last_error?: string,
 *   record?: LogRecord}} Job
 * @typedef {Record<string, string | number | Uint8Array | undefined>} Params
 */

/**
 * @template Row
 * @typedef {Record<string, (row: Row) => import('./csv.js').Cell>} Columns
 */

const maxBytes = 128 << 20; // of responses, since the tab holds the whole file

/** @type {(name: string, parts: BlobPart[]) => void} */
export function saveFile(name, parts) {
  const url = URL.createObjectURL(new Blob(parts, {type: 'application/octet-stream'}));
  h('a', {href: url, download: name.replaceAll(':', '-')}).click(); // Windows allows no colon
  setTimeout(URL.revokeObjectURL, 60_000, url);
}

const formats = [['jsonl', 'JSON lines'], [',', 'CSV'], [';', 'CSV with semicolons']];

/**
 * askToDownload saves the rows that pages yields for the chosen scope. lineOf gives a row's JSON line, and columns has a
 * function for each cell of its CSV. A download that fails or is stopped saves nothing, so no file is incomplete.
 * @template Row
 * @param {{
 *   name: string, noun: string, text: string, command: string, signal: AbortSignal, scopes: [value: string, label: string][],
 *   pages: (scope: string, options: {signal: AbortSignal, budget: {bytes: number}}) => AsyncIterable<Row[]>,
 *   lineOf: (row: Row) => string | undefined, columns: Columns<Row>,
 * }} download
 */
function askToDownload({name, noun, text, scopes, pages, lineOf, columns, command, signal}) {
  const closed = new AbortController();
  const progress = h('p.note', {role: 'status'});
  /** @param {{scope: string, format: string}} choice */
  const send = async ({scope, format}) => {
    const isCSV = format !== 'jsonl';
    /** @type {typeof lineOf} */
    const encode = isCSV ? (row) => csvRow(Object.values(columns).map((cell) => cell(row)), format) : lineOf;
    /** @type {BlobPart[]} */
    const parts = isCSV ? [byteOrderMark, csvRow(Object.keys(columns), format)] : [];
    let total = 0;
    try {
      for await (const rows of pages(scope, {signal: AbortSignal.any([signal, closed.signal]), budget: {bytes: maxBytes}})) {
        const lines = rows.map(encode).filter(Boolean);
        parts.push(new Blob([lines.join('')]));
        total += lines.length;
        patch(progress, `${count(total, noun)} so far…`);
      }
    } catch (error) {
      if (error instanceof TooLarge) error.message = `A download can have ${size(maxBytes)}, and this one has more. Narrow the search, or use ${command}.`;
      throw error;
    } finally {
      patch(progress);
    }
    const file = `${name}.${isCSV ? 'csv' : 'jsonl'}`;
    saveFile(file, parts);
    return `Saved ${count(total, noun)} as ${file}.`;
  };
  const hint = 'logd produce -input json reads the JSON lines, which are exact. CSV is for spreadsheets: an apostrophe keeps ' +
    `text like =1+1 or 007 as text, and a cell ends after ${number(maxCellLength)} characters.`;
  ask({
    // @ts-expect-error: ask has no types, so tsc infers from the default that text is always empty.
    text: [text],
    title: `Download ${noun}s`, action: 'Download', kind: 'primary', send, stop: () => closed.abort(),
    fields: [field('Covers', 'scope', {options: scopes}), field('Format', 'format', {options: formats, hint}), progress],
  });
}

/** @type {Columns<{record?: LogRecord}>} */
const contentColumns = {
  key: ({record}) => textCell(keyText(record?.key ?? '')),
  value: ({record}) => textCell(wholeText(record?.value ?? '')),
  headers: ({record}) => textCell(JSON.stringify(record?.headers)),
};

/**
 * askToDownloadRecords offers the records that a page shows, or all that match filter. After a jump, it first offers those from the
 * page on.
 * @param {{topic: string, topicId: string, filter: Params, shown: LogRecord[], hasJumped: boolean, signal: AbortSignal}} page
 *   shown has at least one record, and the oldest first.
 */
export function askToDownloadRecords({topic, topicId, filter, shown, hasJumped, signal}) {
  const all = Object.values(filter).some(Boolean) ? 'All matches' : 'All records';
  /** @type {[string, string][]} */
  const scopes = [['all', all], ['page', `This page: ${count(shown.length, 'record')}`]];
  if (hasJumped) scopes.unshift(['onwards', `${all} from this page on`]);
  const identity = (/** @type {LogRecord} */ {partition = 0, offset}) => rowKey({partition, offset}); // the topic may grow meanwhile
  const onPage = new Set(shown.map(identity));
  askToDownload({
    name: topic, noun: 'record', command: 'logd consume', signal, scopes,
    text: `The file has whole records, oldest first, and at most ${size(maxBytes)}.`,
    /** @returns {AsyncIterable<{record: LogRecord, line: string}[]>} */
    async *pages(scope, {signal, budget}) {
      /** @type {Params | null | undefined} */
      let rest = {topic_id: topicId, from: scope === 'all' ? undefined : rowKey(shown[0])};
      for (let left = scope === 'page' ? shown.length : Infinity; rest && left > 0;) {
        // The filter comes after rest, whose text cannot hold a binary key.
        const page = await listRecords(topic, {...rest, ...filter, n: Math.min(left, 5000), with_times: true}, signal, budget);
        const rows = page.records.map((record, i) => ({record, line: page.lines[i]}));
        yield rows.filter(({record}) => scope !== 'page' || onPage.has(identity(record)));
        left -= rows.length;
        rest = page.rest;
      }
    },
    lineOf: ({line}) => line + '\n',
    columns: {
      ...'partition' in shown[0] && {partition: ({record}) => record.partition},
      offset: ({record}) => record.offset,
      time: ({record}) => record.time,
      append_time: ({record}) => record.append_time,
      ...contentColumns,
      tombstone: ({record}) => record.tombstone && 'true',
      due: ({record}) => record.due,
      priority: ({record}) => record.priority,
    },
  });
}

/**
 * askToDownloadJobs offers the jobs of a queue that match filter.
 * @param {{topic: string, name: string, path: string, signal: AbortSignal}} queue
 * @param {Params} filter
 * @param {boolean} hasPartitions
 */
export function askToDownloadJobs({topic, name, path, signal}, filter, hasPartitions) {
  askToDownload({
    name: `${topic}-${name}-${filter.state ?? 'jobs'}`, noun: 'job', command: 'logd queue jobs', signal,
    text: `The file has the jobs of all pages, and at most ${size(maxBytes)}. JSON lines have their records, unless retention has deleted them. CSV also has states and errors.`,
    scopes: [['all', `All ${filter.state ?? 'unfinished and dead'} jobs${filter.key ? ' of this key' : ''}`]],
    /** @returns {AsyncIterable<Job[]>} */
    async *pages(_, options) {
      let page;
      do {
        page = await call('GET', `${path}/jobs`, {...filter, after: page?.jobs.at(-1).offset, after_partition: page?.jobs.at(-1).partition, n: 500}, options);
        yield page.jobs;
      } while (page.more);
    },
    lineOf: ({record, state, time, priority}) => record && JSON.stringify({...record, due: state === 'scheduled' ? time : undefined, priority}) + '\n',
    columns: {
      ...hasPartitions && {partition: (job) => job.partition},
      offset: (job) => job.offset,
      state: (job) => job.state,
      state_time: (job) => job.time,
      priority: (job) => job.priority,
      failures: (job) => job.failures,
      last_error: (job) => textCell(job.last_error),
      ...contentColumns,
    },
  });
}
