// Package readers has only a test. It checks what each reader gets for each state of a record, in the log, in a pack and
// in the bucket. The expected results are in table.md, and DESIGN.md says how to add a state or a reader.
//
// The test lies here because backups and the offline tools are readers too, and only packages below cmd may import them.
package readers
