// Appends, reads and follows with fetch. The argument is the URL of a topic's records.
import assert from 'node:assert/strict';

const url = process.argv[2], value = Uint8Array.from(Array(256).keys());
const tail = await fetch(url, {headers: {Accept: 'text/event-stream'}});
assert.equal((await (await fetch(url, {method: 'POST', body: value, headers: {'Logd-Key': 'k'}})).json()).offset, 0);
assert.deepEqual(new Uint8Array(await (await fetch(url + '/0')).arrayBuffer()), value);
let events = '';
for await (const chunk of tail.body) if ((events += Buffer.from(chunk)).includes('"key":"k"')) break;
assert.match(events, /"key":"k"/);
const refused = await fetch(url, {method: 'POST', body: new Uint8Array(2 << 20)});
console.log(`${refused.status} ${(await refused.json()).reason}`);
