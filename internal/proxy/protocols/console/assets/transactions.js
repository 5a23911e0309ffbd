// The list of Kafka's open transactions.

import {call, get} from './api.js';
import {h} from './dom.js';
import {count, duration, number, visible} from './format.js';
import {act, ask} from './forms.js';
import {live, state} from './live.js';
import {partitionName} from './names.js';
import {danger, heading, link, table} from './parts.js';

function holdsOf({partitions, partition_count: total}) {
  const places = partitions.slice(0, 3).map((p) => `${partitionName(p.topic, p.partition)} at ${number(p.offset)}`);
  return [...places, total > places.length && `${number(total - places.length)} more`].filter(Boolean).join(', ');
}

// askToAbort names all that an abort discards. A topic's list shows only that topic's partitions, so it asks for the others.
async function askToAbort(listed) {
  const {transactions} = await get('transactions');
  const t = transactions.find((open) => open.producer_id === listed.producer_id && open.number === listed.number) ?? listed;
  const names = t.partitions.map((p) => partitionName(p.topic, p.partition)), unnamed = t.partition_count - names.length;
  if (unnamed > 0) names.push(`${number(unnamed)} more, which may be in other topics`);
  ask({
    title: `Abort the transaction of ${visible(t.transactional_id)}?`,
    text: [
      `This discards its records in ${count(t.partition_count, 'partition')}${names.length > 0 ? `: ${names.join(', ')}` : ''}.`,
      'Their readers go on, and its producer gets an error.',
      'A stopped Flink job commits its last transaction when it is restored, and loses those records if you abort it.',
    ],
    action: 'Abort transaction',
    send: async () => {
      await call('POST', 'transactions/abort', {transactional_id: t.transactional_id, number: t.number});
      return 'Aborted the transaction';
    },
  });
}

export function transactionsView(view) {
  const load = async () => {
    const {transactions, more} = await get('transactions', {topic: view.topic}, view.signal);
    if (transactions.length === 0) return state('No open transactions', 'Readers wait at the first record of a Kafka transaction until it ends.');
    return [table('Transactions', transactions, (t) => `${t.producer_id}/${t.number}`, [
      ['Transactional id', (t) => t.transactional_id ? visible(t.transactional_id) : h('span.note', 'In the mirror’s source'), 'title'],
      ['Age', (t) => duration(t.age_ms), 'number steady'],
      ['Timeout', (t) => t.timeout_ms > 0 && duration(t.timeout_ms), 'number'],
      ['Holds', holdsOf],
      ['Action', (t) => t.transactional_id && danger('Abort', act(() => askToAbort(t)))],
    ]), more > 0 && h('p.note', `${count(more, 'newer transaction')} left out`)];
  };
  return [heading(view.topic ? `Open transactions of ${view.topic}` : 'Open transactions'), live(view.signal, load)];
}

// heldColumn is for a table of cursors, queues or groups. It appears only while a transaction holds one of them.
export const heldColumn = (rows, topicOf = () => '') => rows.some((row) => row.held) && ['Held', (row) => row.held
  ? link(number(row.held), topicOf(row) ? `topics/${topicOf(row)}/transactions` : 'transactions')
  : 0, 'number steady'];

// heldNote names the oldest transaction for which a cursor, a queue or a group waits. If it knows no topic, it names none.
export async function heldNote({held}, topic, signal) {
  if (!held) return false;
  const oldestIn = (name) => get('transactions', {topic: name}, signal).then(({transactions}) => transactions[0], () => null); // optional
  const oldest = topic && await oldestIn(topic);
  const title = oldest?.transactional_id ? `the open Kafka transaction ${visible(oldest.transactional_id)}` : 'an open Kafka transaction';
  return h('p.note', `${count(held, 'further record')} ${held === 1 ? 'is' : 'are'} held by `, link(title, topic ? `topics/${topic}/transactions` : 'transactions'),
    oldest ? `, which is ${duration(oldest.age_ms)} old.` : '.');
}

// waitingNote tells the readers of a topic why its newest records are missing.
export const waitingNote = ({name, undecided}) => undecided > 0 &&
  h('span', `${count(undecided, 'offset')} at the end ${undecided === 1 ? 'waits' : 'wait'} for `, link('an open Kafka transaction', `topics/${name}/transactions`));
