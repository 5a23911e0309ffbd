// Creates, configures, trims and deletes a topic.

import {call, describeTopic, get, locateJobs} from './api.js';
import {h} from './dom.js';
import {count, exactDuration, exactSize, size} from './format.js';
import {act, announce, ask, field, form, pointField, submit} from './forms.js';
import {live} from './live.js';
import {danger, go, heading, link} from './parts.js';
import {consumersOf, recordsOf, topicHeading} from './topics.js';

const keyModes = [['', 'Not indexed'], ['history', 'History: keep every record of a key'], ['newest', 'Newest: keep only the newest of a key']];

const settingsFields = (t) => [
  field('Retention period', 'retain_age', {value: exactDuration(1000 * t.retain_seconds), hint: 'Like 12h, 30d or 7y. Without a period, a size or keys, the cluster’s retention applies.'}),
  field('Retention size', 'retain_size', {value: exactSize(t.retain_bytes), hint: 'Like 512MiB or 10GiB. Beyond it, the oldest records are deleted.'}),
  field('Keep unfinished jobs', 'keep_unfinished', {type: 'checkbox', checked: t.keep_unfinished, hint: 'Retention spares what a queue has yet to finish. It needs a size.'}),
  field('Keys', 'keys', {value: t.keys, options: keyModes.slice(t.keys ? 1 : 0), hint: 'An index makes reads by key quick, and allows conditions. It cannot be removed.'}),
  field('Tombstone age', 'tombstone_age', {value: exactDuration(1000 * t.tombstone_seconds), hint: 'With keys: how long readers have to see a deletion. By default 1d.'}),
];

export function createView() {
  const send = async (_, {topic, ...settings}) => {
    if (!/^[A-Za-z0-9][\w.-]*$/.test(topic ?? '')) throw new Error('A name begins with a letter or a digit, and can also have . _ -');
    await call('PUT', `topics/${topic}`, settings);
    announce(`Created ${topic}.`);
    go(`topics/${topic}`);
  };
  return [heading('Create topic', [link('Topics', 'topics')]), form('form.stack.card', send,
    field('Name', 'topic', {required: true, hint: 'Up to 128 letters, digits and . _ -'}), settingsFields({}), h('div.row', submit('Create')))];
}

export function settingsView(view) {
  const {topic, signal} = view;
  return [topicHeading(view, 'settings'), live(signal, async () => h('div.columns',
    form('form.stack.card', (values, changes) => save(view, values, changes), settingsFields(await describeTopic(topic, signal)), h('div.row', submit('Save'))),
    h('div.stack',
      form('form.stack.card', ({point}) => askToTrim(topic, point), h('h2', 'Trim'), pointField('Delete the records before'), h('div.row', submit('Trim…', 'danger'))),
      h('div.stack.card', h('h2', 'Delete'), h('p', 'Deletes the topic with its records, cursors and queues.'),
        h('div.row', danger('Delete topic…', act(() => askToDelete(topic)))))),
  ), {once: true})];
}

function lossesByAge({retain_seconds: seconds, records, scheduled_jobs: jobs, at_most: isBound}) {
  const counted = (n, noun) => (isBound ? 'up to ' : '') + count(n, noun);
  return [
    seconds > 0 && `Records older than ${exactDuration(1000 * seconds)} will be deleted: now ${counted(records, 'record')}.`,
    jobs > 0 && `Retention will delete ${counted(jobs, 'scheduled or delayed job')} before the due time. “Keep unfinished jobs” prevents that.`,
  ];
}

async function save({topic, path}, values, changes) {
  if (Object.keys(changes).length === 0) throw new Error('Nothing has changed.');
  if (/^[1-9]\d*$/.test(changes.retain_age)) throw new Error(`Give the period a unit, like ${changes.retain_age}d.`);
  const send = async () => {
    await call('PATCH', `topics/${topic}`, changes);
    go(path);
    return `Saved the settings of ${topic}.`;
  };
  const t = await describeTopic(topic), isSet = (text) => /[1-9]/.test(text ?? '');
  const preview = await get(`topics/${topic}/preview`, changes).catch((error) => {
    if (error.status !== 501) throw error; // an older leader cannot count
  });
  const losses = [
    ...preview ? lossesByAge(preview) : [isSet(changes.retain_age) && `Records older than ${changes.retain_age} will be deleted, even if their jobs are not due yet.`],
    isSet(changes.retain_size) && `The oldest records beyond ${changes.retain_size} will be deleted. The topic has ${size(t.bytes)}.`,
    !isSet(values.retain_age) && !isSet(values.retain_size) && !values.keys && 'The cluster’s retention will apply, and may delete records.',
    changes.keep_unfinished === false && `Retention will delete unfinished jobs too: now ${count(t.pinned_jobs ?? 0, 'pinned job')}.`,
    changes.keys === 'newest' && 'All but the newest record of each key will be deleted.',
  ];
  const text = [
    changes.keys && !t.keys && 'Keys cannot be switched off again, and the cluster’s retention no longer applies to a topic with keys.',
    ...losses,
    losses.some(Boolean) && `Deleted records do not come back${consumersOf(t) && ', even if a consumer has yet to read them'}.`,
  ];
  if (text.some(Boolean)) ask({title: `Change what ${topic} keeps?`, text, action: 'Change settings', send});
  else announce(await send());
}

async function askToTrim(topic, point) {
  const path = `topics/${topic}`;
  const [{id, offset}, {lowest_offset: lowest, pinned_jobs: pinned}, cursors, queues] = await Promise.all([
    locateJobs(topic, point), describeTopic(topic), get(`${path}/cursors`), get(`${path}/queues`),
  ]);
  if (offset <= lowest) throw new Error('The topic has no records before that point.');
  const behind = [
    ...cursors.cursors.filter((c) => c.next_offset < offset).map((c) => `cursor ${c.name}`),
    ...queues.queues.filter((q) => q.first_open_offset < offset).map((q) => `queue ${q.name}`),
  ];
  ask({
    title: `Trim ${topic}?`, action: `Delete ${count(offset - lowest, 'record')}`,
    text: [
      `This permanently deletes the records at offsets ${lowest} to ${offset - 1}.`,
      pinned > 0 && `It also deletes ${count(pinned, 'pinned job')} below those offsets.`,
      behind.length > 0 && `Not finished with them: ${behind.slice(0, 10).join(', ')}${behind.length > 10 ? ` and ${behind.length - 10} more` : ''}.`,
      queues.queues.some((q) => q.jobs?.dead) && 'Dead jobs among them leave their queues. Only their dead letters stay.',
      (cursors.more || queues.more) && 'Only the first 1,000 cursors and queues were checked.',
    ],
    async send() {
      await call('POST', `${path}/trim`, {before: offset, topic_id: id});
      return `${topic} now begins at offset ${offset}.`;
    },
  });
}

async function askToDelete(topic) {
  const t = await describeTopic(topic);
  ask({
    title: `Delete ${topic}?`, action: 'Delete topic',
    text: [
      `This permanently deletes ${t.keys === 'newest' ? 'up to ' : ''}${count(recordsOf(t), 'record')} (${size(t.bytes)})${consumersOf(t) && `, ${consumersOf(t)}`}.`,
      t.queues && `Dead letters stay in ${topic}.dead.`,
      'Producers get errors for an hour, unless you create the topic again.',
    ],
    fields: field('Type the topic’s name to confirm', 'confirmation', {required: true}),
    async send({confirmation}) {
      if (confirmation !== topic) throw new Error(`The topic’s name is ${topic}.`);
      await call('DELETE', `topics/${topic}`, {topic_id: t.id});
      go('topics');
      return `Deleted ${topic}.`;
    },
  });
}
