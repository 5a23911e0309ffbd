// Package netlimit limits how many connections others can make a process hold.
//
// A process without free file descriptors cannot open a segment either, and any host can connect
// without a certificate. So connections are counted in two groups. While a connection has not
// finished its handshake, it may be closed for a newer one. So silent connections give way, and a
// real client gets in even during a flood. After the handshake, a connection is never closed for
// others. At the limit, new ones are refused.
//
// If many clients connect at the same time, only a few handshakes compute at a time; see HandshakeLimiter.
//
// Invariant: a PendingConns never holds more open connections than its limit. A connection leaves the PendingConns through Keep or
// Close.
//
// Every listener uses the package. It starts no goroutine and does not depend on any protocol.
package netlimit
