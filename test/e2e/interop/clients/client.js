// Makes the calls that package interop asks for, with Node's http2 alone. It leaves deadlines to the server.
const http2 = require('http2');
const readline = require('readline');
const zlib = require('zlib');

// Like grpc-js, lift Node's limit of 10 MB of queued data, beyond which it resets its own streams.
const session = http2.connect('http://' + process.argv[2], {maxSessionMemory: Number.MAX_SAFE_INTEGER});
const calls = new Map();
const encode = value => Buffer.from(value).toString('base64');
const decode = text => Buffer.from(text, 'base64');
const emit = (...words) => process.stdout.write(words.join(' ') + '\n');
const fieldsOf = headers => Object.entries(headers)
  .filter(([name]) => !name.startsWith(':'))
  .map(([name, value]) => name + ':' + encode(name.endsWith('-bin') ? decode(value) : value));

function start(number, method, kind, timeout, encoding, ...fields) {
  const headers = {':method': 'POST', ':path': method, 'content-type': 'application/grpc', te: 'trailers', 'grpc-encoding': encoding};
  if (timeout !== '0') headers['grpc-timeout'] = timeout + 'm';
  for (const [name, value] of fields.map(field => field.split(':'))) {
    const text = name.endsWith('-bin') ? value : decode(value).toString();
    headers[name] = name in headers ? headers[name] + ',' + text : text;
  }
  const stream = session.request(headers);
  let trailer = {}, chunks = [], size = 0, needed = 5;
  const end = () => {
    if (!calls.delete(number)) return;
    const code = trailer['grpc-status'] ?? (stream.rstCode === http2.constants.NGHTTP2_CANCEL ? 1 : 13);
    const text = trailer['grpc-message'] ?? `HTTP status ${trailer[':status']}, reset code ${stream.rstCode}`;
    emit(number, 'end', code, encode(decodeURIComponent(text)), ...fieldsOf(trailer));
  };
  stream.on('response', header => {
    trailer = header; // a response without messages has only one block
    emit(number, 'header', ...fieldsOf(header));
  });
  stream.on('trailers', last => trailer = last);
  stream.on('data', chunk => {
    chunks.push(chunk);
    if ((size += chunk.length) < needed) return;
    let data = Buffer.concat(chunks);
    while (data.length >= (needed = data.length < 5 ? 5 : 5 + data.readUInt32BE(1))) {
      const message = data.subarray(5, needed);
      emit(number, 'message', encode(data[0] ? zlib.gunzipSync(message) : message));
      data = data.subarray(needed);
    }
    [chunks, size] = [[data], data.length];
  });
  stream.on('end', end).on('error', end).on('close', end);
  return {
    send(text) {
      const plain = zlib.inflateSync(decode(text));
      const message = encoding === 'gzip' ? zlib.gzipSync(plain) : plain;
      const prefix = Buffer.of(encoding === 'gzip', 0, 0, 0, 0);
      prefix.writeUInt32BE(message.length, 1);
      if (stream.writable) stream.write(Buffer.concat([prefix, message]));
    },
    close: () => stream.end(),
    cancel: () => stream.close(http2.constants.NGHTTP2_CANCEL),
  };
}

readline.createInterface({input: process.stdin}).on('close', () => process.exit()).on('line', line => {
  const [number, command, ...args] = line.split(' ');
  if (command === 'start') calls.set(number, start(number, ...args));
  else calls.get(number)?.[command](...args);
});
