// Package tlsconf makes TLS configurations from certificate files, which verify the identity of
// the peer.
//
// The identity is a SPIFFE URI in the certificate:
//
//	spiffe://<cluster>/<role>/<name>
//
// Gossip, addresses and DNS names do not count. A certificate without such a URI belongs to a
// plain client whose name is the CN. A [Mapping] gives roles to SPIFFE ids of other forms.
//
// Invariant: after a successful handshake, the connection uses TLS 1.3, both sides have shown a
// certificate that the CA in use at that moment vouches for, and the peer has one of the
// requested roles. Session tickets are off, so that no connection can be resumed after a change
// of the CA.
//
// The agent, the proxy, the server and the commands use the package. It does not decide what an
// identity may do, except for the roles that a listener accepts. It never logs and never prints a
// key.
package tlsconf
