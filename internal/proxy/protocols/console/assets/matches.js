// Shows where a record has the text that the user has searched for.

import {listRecords} from './api.js';
import {h} from './dom.js';
import {isText} from './format.js';
import {partitionName} from './names.js';

const lead = 24; // characters before a match
const searchedBytes = 1 << 20; // of a value

const literal = (text) => Array.from(text, (c) => `\\u{${c.codePointAt(0).toString(16)}}`).join('');

const unitEscapes = (text) => text.split('').map((unit) => '\\u' + unit.charCodeAt(0).toString(16).padStart(4, '0')).join('');

// formsInJSON returns the ways in which a JSON string can write a character.
const formsInJSON = (c) => [JSON.stringify(c).slice(1, -1), c === '/' && '\\/', unitEscapes(c.toLowerCase()), unitEscapes(c.toUpperCase())].filter(Boolean);

// patternOf matches what the proxy's search does: the text in any case, either as it is or with JSON's escapes.
function patternOf(search) {
  const escaped = Array.from(search, (c) => `(?:${[...new Set(formsInJSON(c))].map(literal).join('|')})`).join('');
  return new RegExp(`${literal(search)}|${escaped}`, 'iu');
}

// marked highlights the first match, and begins near it.
export function marked(text, search) {
  const match = search && patternOf(search).exec(text);
  if (!match) return text;
  const {index, 0: found} = match;
  return [index > lead && '…', text.slice(Math.max(0, index - lead), index), h('mark', found), text.slice(index + found.length)];
}

// withMatchesInView replaces each preview that ends before its match by the text around that. A record that cannot be read again
// keeps its preview.
export function withMatchesInView(topic, records, search, signal) {
  const pattern = search && patternOf(search);
  return Promise.all(records.map(async (record) => {
    const {partition, offset, key, headers, preview} = record;
    if (!pattern || !isText(preview) || pattern.test(preview + JSON.stringify([key, Object.values(headers ?? {})]))) return record;
    const page = await listRecords(partitionName(topic, partition), {from: offset, until: offset + 1, preview: searchedBytes}, signal).catch(() => null);
    const value = page?.records[0]?.value ?? page?.records[0]?.preview;
    const match = isText(value) && pattern.exec(value);
    return match ? {...record, preview: value.slice(Math.max(0, match.index - lead - 1), match.index + preview.length)} : record;
  }));
}
