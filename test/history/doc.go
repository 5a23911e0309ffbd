// Package history records the requests and answers of the clients of an append-only log. It finds, in O(n),
// answers that no correct log could have given.
//
// # Recording
//
// A Recorder's Conn wraps a client's connection, so it records what the client saw, whatever code drives it.
// All times come from one monotonic clock. An event starts before its request can have been sent, and ends
// after its answer has arrived. The nodes' logs are read and added when everything is over. Two sends are the
// same send only when they share a request id.
//
// Each record has its own event, also in a message with many. A ProduceBatchStream counts as a ProduceStream, and each
// of its messages as a ProduceBatch.
//
// # The checks
//
// Every record in the log is matched to the send it came from: acknowledged records by their offset, the others
// by their content, in the order they were sent. Then
//
//   - acknowledged: an acknowledged record is in the log at that offset;
//   - once: a send is in the log at most once, and a request id names one offset. A
//     client that retries without an id makes one send per try, so the log may have
//     one copy per try;
//   - same-offset: no offset is acknowledged to two sends;
//   - not-sent: a record that was refused for certain is not in the log. One with an
//     unknown outcome may be there or not;
//   - stranger: every record in the log was sent by a client;
//   - real-time: a record that was acknowledged or read before another was sent
//     precedes it. This rule and the next together are the exact condition for the
//     appends and reads to be linearizable;
//   - linearizable: a linearizable read sees every record that any client knew of
//     before the read began;
//   - producer: the records of a ProduceStream are in its order, and form a prefix
//     of it: when one is not in the log, none after it is;
//   - stream: a ConsumeStream delivers consecutive offsets, starting at the requested one;
//   - content: a record is the same to every reader, at any time, and in the log;
//   - unseen: a record that was once read, or reported to exist, is in the log;
//   - read-your-writes, monotonic-reads: no answer about the end of the log contradicts
//     an earlier answer to the same session, from any proxy;
//   - range: an answer does not contradict its own question;
//   - nodes: the logs of the nodes are equal;
//   - condition: a conditional record is at the expected offset, a conflict names
//     another one, and a repeated request does not conflict with its own record.
//
// These rules hold for each topic. Between topics
//
//   - atomic: the logs have all records of a ProduceBatch or none, with no other record
//     between them, and a session that has seen one of them sees all;
//   - causal: a session that has seen a record sees, in every topic, the records that any
//     client knew before that record was sent.
//
// For cursors and queues
//
//   - redelivered: a call gets no record that was confirmed as done, cancelled or purged before the call began;
//   - skipped: each record is delivered, and a client says that it is done. A cursor passes
//     a record only after that. A job may instead be cancelled or purged, or stay dead;
//   - exactly-once: the log has one output for an input that clients finish with an output.
//
// For the jobs of queues
//
//   - early: a job is not delivered before its due time, or before the delay of a retry or release is over,
//     unless it was redriven;
//   - leased: while a lease lasts, no other worker gets the job, and the receipt is not stale;
//   - attempts: a retry costs one attempt, an expired lease at most one, and a release none. A redriven dead
//     job begins again at 1;
//   - dead: a job that was given up or failed its last attempt has a letter, and only a redrive revives it;
//   - key-order: with by_key, one job holds a key at a time, also between its attempts. Unscheduled jobs get
//     the key in the order of their offsets;
//   - in-flight: a queue has at most max_in_flight leases at a time.
//
// The rules for consumers apply only if each has reached the end of its topic. The history must have all dead letters
// (Conn.AddLetter), no rewind, and no ProduceStream request that marks a record as done. A queue's settings come from a
// recorded SetQueue. Leases are checked from the end of the first such call; from then on, the settings must not change.
//
// The clients define the sessions. Clients of a plaintext sidecar that name no session share one. A client that
// moves between proxies carries its position along.
//
// # How
//
// Offsets are dense, so an append-only log orders its own appends. Checking is therefore linear, while it is
// NP-hard for other objects. The check puts events into buckets by the log length that they prove, and walks
// the buckets in order. It tracks the latest start so far for real time, and the earliest end so far for
// sessions. Only the rules between topics and for jobs sort by time. Package linear checks samples with an independent
// algorithm. Package kafka records and checks the histories of Kafka's clients.
package history
