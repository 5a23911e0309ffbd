// Package handlers tests deliver blocks with real processes, and with handlers that use only the stock libraries of their
// languages. Each handler answers the job {"order": 7} with {"invoice": 7}. A job with "poison" kills its process.
//
// make test-handlers installs and runs the handlers in Go, Python and Node.
// make bench-handlers compares a deliver block with a worker of the Go client.
package handlers
