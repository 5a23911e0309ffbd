// Turns numbers, times and users' bytes into text.

export const number = (n) => n.toLocaleString('en', {maximumFractionDigits: n < 10 ? 1 : 0});

export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`;

const sizes = [[2 ** 40, 'TiB'], [2 ** 30, 'GiB'], [2 ** 20, 'MiB'], [2 ** 10, 'KiB'], [1, 'B']];
const durations = [[365 * 864e5, 'y'], [864e5, 'd'], [36e5, 'h'], [6e4, 'm'], [1000, 's'], [1, 'ms']];

export function size(bytes) {
  const [unit, name] = sizes.find(([unit]) => bytes >= unit) ?? sizes.at(-1);
  return `${number(bytes / unit)} ${name}`;
}

export function duration(ms) {
  const [unit, name] = durations.find(([unit]) => unit > 1 && ms >= 2 * unit) ?? durations.at(-2);
  return Math.floor(ms / unit) + name;
}

// exactSize and exactDuration write a setting as the API reads it, and 0 as ''.
const exact = (units) => (n) => {
  if (!n) return '';
  const [unit, name] = units.find(([unit]) => n % unit === 0);
  return n / unit + name;
};
export const exactSize = exact(sizes);
export const exactDuration = exact(durations);

export const date = (time) => time ? time.slice(0, 19).replace('T', ' ') + ' UTC' : '';

// dateIn writes a time in a zone, by default the browser's. It returns '' if that equals UTC, or the browser lacks the zone.
export function dateIn(time, timeZone = new Intl.DateTimeFormat().resolvedOptions().timeZone) {
  try {
    const text = new Date(time).toLocaleString('sv', {timeZone}); // Swedish has the order of ISO 8601
    return date(time).startsWith(text) ? '' : `${text} ${timeZone}`;
  } catch {
    return '';
  }
}

export function relative(time) {
  const ms = Date.now() - Date.parse(time);
  if (Math.abs(ms) < 2000) return 'now';
  return ms > 0 ? `${duration(ms)} ago` : `in ${duration(-ms)}`;
}

// The API gives a key or a value as a string, or as {base64} if it is not UTF-8.
export const isText = (data) => typeof data === 'string';

export const bytesOf = (data) => isText(data) ? new TextEncoder().encode(data) : Uint8Array.from(atob(data.base64), (c) => c.charCodeAt(0));

const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');

// Small integers are valid UTF-8, but text has no zero bytes.
export const isBinary = (data) => !isText(data) || data.includes('\0');

export const wholeText = (data) => isBinary(data) ? 'hex ' + hex(bytesOf(data)) : data;

const hexKey = /^\s*hex ((?: *[0-9a-f]{2})+)\s*$/i;
const hardToSee = /[\p{C}\p{Default_Ignorable_Code_Point}]|[^\S ]|^ | $/u;
const joiners = /(?<=\P{ASCII})(\u200c|\u200d|\ufe0f)/gu; // these are ordinary in Persian, in Indic scripts and in emoji

// keyText writes a key so that parseKey gets its bytes back. It uses hex where the text would look like another key.
export function keyText(key) {
  const isPlain = isText(key) && !hardToSee.test(key.replace(joiners, '')) && !hexKey.test(key);
  return isPlain ? key : 'hex ' + hex(bytesOf(key));
}

// parseKey returns the bytes of a key that is text, or like "hex 00 2a". It returns undefined for no key.
export function parseKey(text) {
  if (!text) return undefined;
  const digits = text.match(hexKey)?.[1];
  return digits ? Uint8Array.from(digits.match(/\w\w/g), (pair) => parseInt(pair, 16)) : bytesOf(text);
}

// shortKey drops the middle of a long key, since keys tend to differ at an end. 16 bytes in hex stay whole.
export function shortKey(key) {
  const characters = [...keyText(key)];
  return (characters.length > 52 ? [...characters.slice(0, 25), '…', ...characters.slice(-24)] : characters).join('');
}

// visible escapes the characters that are invisible or reorder their neighbours, so that text cannot pose as other text.
export const visible = (text) => text.replace(
  /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u200b\u202a-\u202e\u2066-\u2069\ufeff]|\r(?!\n)/g,
  (c) => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'));

// excerpt returns about the first limit characters of data, with binary data in hex.
export function excerpt(data, limit = Infinity) {
  const text = isBinary(data) ? 'hex ' + hex(bytesOf(data).subarray(0, limit)) : data;
  return visible(text.length > limit ? text.slice(0, limit).replace(/[\ud800-\udbff]$/, '') + '…' : text);
}

export function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.subarray(at, at + 16);
    const text = String.fromCharCode(...row).replace(/[^ -~]/g, '.');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(row).padEnd(47)}  ${text}`);
  }
  return lines.join('\n');
}

export function isJSON(data) {
  try {
    return isText(data) && JSON.parse(data) !== undefined;
  } catch {
    return false;
  }
}

// indentJSON changes only the white space of valid JSON. JSON.stringify would round large numbers, reorder some fields
// and drop repeated ones.
export function indentJSON(text) {
  let depth = 0;
  const newline = () => '\n' + '  '.repeat(Math.min(depth, 20)); // bounded, or deep nesting would take gigabytes
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
    switch (token) {
      case '{': case '[':
        depth++;
        return token + newline();
      case '}': case ']':
        depth--;
        return newline() + token;
      case ',':
        return ',' + newline();
      case ':':
        return ': ';
    }
    return token[0] === '"' ? token : token.replace(/\s/g, '');
  });
}

// headersOf returns a record's headers as [name, value, isNull]. Kafka's null has an empty value.
export const headersOf = (record) => Object.entries(record.headers ?? {})
  .flatMap(([name, values]) => [values].flat().map((value) => value.null_value ? [name, '', true] : [name, value, false]));
