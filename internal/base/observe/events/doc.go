// Package events keeps the recent events of a process for people, such as a change of the leader
// or of a certificate.
//
// Invariants: a Log takes bounded memory. Ids only increase, also from one run of the process to
// the next. Adding an event never waits for a reader.
//
// The package that notices a change adds the event. The admin page and `logproxy status -watch`
// show it. Something that happens in every call is not an event: it is counted and reported once
// a second. Events are not an audit log: old ones are dropped, and none survives the process.
package events
