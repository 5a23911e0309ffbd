// Creates, configures, trims and deletes a topic.

import {call, describeTopic, get} from './api.js';
import {h} from './dom.js';
import {count, exactDuration, exactSize, size} from './format.js';
import {act, announce, ask, field, form, pointField, submit} from './forms.js';
import {live} from './live.js';
import {askToTrim, counted} from './losses.js';
import {baseOf, isName} from './names.js';
import {button, danger, go, heading, link} from './parts.js';
import {consumersOf, recordsOf, topicHeading} from './topics.js';

const keyModes = [['', 'Not indexed'], ['history', 'History: keep every record of a key'], ['newest', 'Newest: keep only the newest of a key']];

const compressions = [['none', 'None: only later, in the background'], ['zstd', 'zstd: before the records are replicated']];

const retentionFields = (t) => [
  field('Retention period', 'retain_age', {value: exactDuration(1000 * t.retain_seconds), hint: 'Like 12h, 30d or 7y. Without a period, a size or keys, the cluster’s retention applies.'}),
  field('Retention size', 'retain_size', {value: exactSize(t.retain_bytes), hint: 'Like 512MiB or 10GiB. Beyond it, the oldest records are deleted.'}),
  field('Keep unfinished jobs', 'keep_unfinished', {type: 'checkbox', checked: t.keep_unfinished, hint: 'Retention spares what a queue has yet to finish. It needs a size.'}),
];

const appendOnlyPeriodField = ({retain_seconds: seconds}) => field('Retention period', 'retain_age', {
  value: exactDuration(1000 * seconds), placeholder: 'forever', disabled: !seconds,
  hint: seconds ? 'An append-only topic takes only a longer period, or none, and no size.' : 'An append-only topic takes no first period, and no size.',
});

const keyModesOf = (t) => keyModes.slice(t.keys ? 1 : 0).filter(([mode]) => !t.append_only || mode !== 'newest');

const settingsFields = (t) => [
  t.append_only ? appendOnlyPeriodField(t) : retentionFields(t),
  field('Keys', 'keys', {value: t.keys, options: keyModesOf(t), hint: 'An index makes reads by key quick, and allows conditions. It cannot be removed.'}),
  field('Tombstone age', 'tombstone_age', {value: exactDuration(1000 * t.tombstone_seconds), hint: 'With keys: how long readers have to see a deletion. By default 1d.'}),
  field('Compaction lag', 'compaction_lag', {value: exactDuration(1000 * t.compaction_lag_seconds), hint: 'With keys: how long compaction spares a record.'}),
  !t.append_only && field('Partitions', 'partitions', {value: t.partitions, placeholder: 1, hint: 'Up to 1000, and never fewer again. All have the same settings.'}),
  field('Compression', 'compression', {value: t.compression ?? 'none', options: compressions, hint: 'zstd speeds up bulk writes of records that compress well, such as JSON.'}),
];

const appendOnlyMeaning = 'Records leave only by the topic’s own retention period or by an erasure, and each new one names its writer.';

// checkUnits refuses a plain number, which the API would take as bytes. Nobody means a size of 5 bytes.
function checkUnits({retain_age: period, retain_size: bytes}) {
  const isPlain = (text) => /^0*[1-9]\d*$/.test(text);
  if (isPlain(period)) throw new Error(`Give the period a unit, like ${period}d.`);
  if (isPlain(bytes)) throw new Error(`Give the size a unit, like ${bytes}GiB.`);
}

export function createView() {
  const send = async (_, {topic, ...settings}) => {
    if (!isName(topic ?? '')) throw new Error('A name has letters, digits and . _ - and is neither . nor ..');
    checkUnits(settings);
    await call('PUT', `topics/${topic}`, settings);
    announce(`Created ${topic}.`);
    go(`topics/${topic}`);
  };
  return [heading('Create topic', [link('Topics', 'topics')]), form('form.stack.card', send,
    field('Name', 'topic', {required: true, hint: 'Up to 249 letters, digits and . _ -'}), settingsFields({}),
    field('Append-only', 'append_only', {type: 'checkbox', hint: `${appendOnlyMeaning} It excludes a size, and keeping only the newest of a key.`}),
    h('div.row', submit('Create')))];
}

const protectedCard = () => h('div.stack.card', h('h2', 'Protected'),
  h('p', 'The setting topics.protect of the nodes names this topic. Nobody can delete it, trim it, or make it keep less.'));

export function settingsView(view) {
  const {topic, path, signal} = view, base = baseOf(topic); // only a trim applies to one partition
  const load = async () => {
    const t = await describeTopic(base, signal);
    return h('div.columns',
      form('form.stack.card', (_, changes) => save({topic: base, path}, changes), settingsFields(t), h('div.row', submit('Save'))),
      h('div.stack', appendOnlyCard(t), t.protected && protectedCard(), !t.append_only && !t.protected && [
        form('form.stack.card', ({point}) => askToTrim(topic, point), h('h2', 'Trim'), pointField('Delete the records before'), h('div.row', submit('Trim…', 'danger'))),
        base !== 'default' && h('div.stack.card', h('h2', 'Delete'), h('p', 'Deletes the topic with its records, cursors and queues.'),
          h('div.row', danger('Delete topic…', act(() => askToDelete(base))))),
      ]));
  };
  return [topicHeading(view, 'settings'), live(signal, load, {once: true})];
}

function obstacleToAppendOnly({name, retain_bytes: bytes, keys, partitions}) {
  if (partitions) return 'A topic with several partitions cannot be append-only.';
  if (name === 'default') return 'The topic default cannot be append-only.';
  if (keys === 'newest') return 'A topic that keeps only the newest of a key cannot be append-only.';
  return bytes > 0 && 'Remove the retention size first.';
}

function appendOnlyCard(t) {
  const obstacle = obstacleToAppendOnly(t);
  return h('div.stack.card', h('h2', 'Append-only'), h('p', h('b', t.append_only ? 'On. ' : 'Off. If it is on: '), appendOnlyMeaning), t.append_only ? [
    h('p', 'Nobody can trim or delete this topic, or delete a key.'),
    t.append_only_from > 0 && h('p', `The records before offset ${t.append_only_from} are older than this setting, so their writers are unverified.`),
    h('div.row', danger('Switch off…', act(() => askToClearAppendOnly(t.name)))),
  ] : h('div.row', button('Switch on…', () => askToSetAppendOnly(t), {disabled: Boolean(obstacle)}), obstacle && h('span.note', obstacle)));
}

// setAppendOnly sends nothing else, since the cluster clears the setting only in a call of its own.
async function setAppendOnly(topic, isOn) {
  await call('PATCH', `topics/${topic}`, {append_only: isOn});
  go(`topics/${topic}/settings`);
  return `${topic} is ${isOn ? 'now' : 'no longer'} append-only.`;
}

function askToSetAppendOnly({name, retain_seconds: seconds}) {
  ask({
    title: `Make ${name} append-only?`, action: 'Switch on', kind: 'primary',
    text: [
      'The cluster will refuse to trim or delete the topic, and to delete its keys.',
      seconds ? `Its retention period of ${exactDuration(1000 * seconds)} can then only grow.` : 'It has no retention period, so it will keep its records forever. If you want one, set it first.',
    ],
    send: () => setAppendOnly(name, true),
  });
}

async function askToClearAppendOnly(topic) {
  const [t, preview] = await Promise.all([describeTopic(topic), get(`topics/${topic}/preview`, {append_only: false})]);
  const hasOwnRetention = t.retain_seconds || t.keys;
  askForName(topic, {
    title: `Switch off append-only for ${topic}?`, action: 'Switch off',
    text: [
      'Records can then be deleted, and clients can forge writers. If you switch it on again, only later writers count as verified.',
      ...hasOwnRetention ? [] : ['The cluster’s retention will apply, and may delete records.', ...lossesByLimits(t, preview)],
    ],
    send: () => setAppendOnly(topic, false),
  });
}

// askForName is ask for a change that the user confirms by typing the topic's name.
function askForName(topic, {send, ...dialog}) {
  ask({
    ...dialog,
    fields: field('Type the topic’s name to confirm', 'confirmation', {required: true}),
    send({confirmation}) {
      if (confirmation !== topic) throw new Error(`The topic’s name is ${topic}.`);
      return send();
    },
  });
}

function lossesByLimits(t, p) {
  return [
    p.retain_seconds > 0 && `Records older than ${exactDuration(1000 * p.retain_seconds)} will be deleted: now ${counted(p, p.records, 'record')}.`,
    p.scheduled_jobs > 0 && `Retention will delete ${counted(p, p.scheduled_jobs, 'scheduled or delayed job')} before the due time. “Keep unfinished jobs” prevents that.`,
    p.retain_bytes > 0 && `The oldest records beyond ${exactSize(p.retain_bytes)}${t.partitions ? ' in each partition' : ''} will be deleted: ` +
      `now ${counted(p, p.excess_records, 'record')}, with ${size(p.excess_bytes ?? 0)} of the topic’s ${size(t.bytes)}.`,
    p.cluster_bytes > 0 && `The topic will count towards the cluster’s size of ${exactSize(p.cluster_bytes)}. Beyond that, the largest topics lose their oldest records.`,
  ];
}

async function save({topic, path}, changes) {
  if (Object.keys(changes).length === 0) throw new Error('Nothing has changed.');
  checkUnits(changes);
  const send = async () => {
    await call('PATCH', `topics/${topic}`, changes);
    go(path);
    return `Saved the settings of ${topic}.`;
  };
  const [t, preview] = await Promise.all([describeTopic(topic), get(`topics/${topic}/preview`, changes)]);
  const losses = [
    ...lossesByLimits(t, preview),
    changes.keep_unfinished === false && `Retention will delete unfinished jobs too: now ${count(preview.pinned_jobs ?? 0, 'pinned job')}.`,
    changes.keys === 'newest' && 'All but the newest record of each key will be deleted.',
    'compaction_lag' in changes && t.compaction_lag_seconds && 'With a shorter lag, compaction deletes records sooner.',
  ];
  const text = [
    changes.keys && !t.keys && 'Keys cannot be switched off again, and the cluster’s retention no longer applies to a topic with keys.',
    t.append_only && 'retain_age' in changes && 'While the topic is append-only, you cannot go back to a shorter period.',
    changes.partitions > 1 && `Partitions cannot be removed. A key may go to another one than before, and calls with offsets must name one, like ${topic}:0.`,
    ...losses,
    losses.some(Boolean) && `Deleted records do not come back${consumersOf(t) && ', even if a consumer has yet to read them'}.`,
  ];
  if (text.some(Boolean)) ask({title: `Change what ${topic} keeps?`, text, action: 'Change settings', send});
  else announce(await send());
}

async function askToDelete(topic) {
  const t = await describeTopic(topic);
  askForName(topic, {
    title: `Delete ${topic}?`, action: 'Delete topic',
    text: [
      `This permanently deletes ${t.keys ? 'up to ' : ''}${count(recordsOf(t), 'record')} (${size(t.bytes)})${consumersOf(t) && `, ${consumersOf(t)}`}.`,
      t.partitions && `All ${t.partitions} partitions are deleted.`,
      t.queues && `Dead letters stay in ${topic}.dead.`,
      'Producers get errors for an hour, unless you create the topic again.',
    ],
    async send() {
      await call('DELETE', `topics/${topic}`, {topic_id: t.id});
      go('topics');
      return `Deleted ${topic}.`;
    },
  });
}
