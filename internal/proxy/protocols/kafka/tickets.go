package kafka

import (
	"cmp"
	"hash/maphash"
)

// maxTickets is for how many transactional ids a connection remembers tickets. A producer has one id. Flink and administrators
// use a few more on one connection.
const maxTickets = 1000

// tickets keeps a late request from changing a later transaction (T4).
//
// Kafka's requests do not name their transaction. So a commit that was stuck on an abandoned connection would, when it arrives,
// end whichever transaction is open by then. Therefore the leader runs a call only with the ticket that the id's last call has
// returned. It refuses any other with a retriable error, and returns the current ticket.
//
// A live client then repeats its request on the same connection, and succeeds. Nobody repeats a request on an abandoned one.
//
// Only one request of a connection uses them at a time.
type tickets struct {
	// The key is a hash of the id, since ids may be long. A collision only costs the client a retry.
	byID map[uint64]ticketPair
}

// ticketPair has the ticket for offsets, and that for all other calls.
type ticketPair struct{ calls, offsets uint64 }

var ticketSeed = maphash.MakeSeed()

func (t *tickets) of(id string) ticketPair { return t.byID[maphash.String(ticketSeed, id)] }

// note remembers the tickets of a response. A zero keeps the last one.
func (t *tickets) note(id string, got ticketPair) {
	if got == (ticketPair{}) {
		return
	}
	key := maphash.String(ticketSeed, id)
	old, isKnown := t.byID[key]
	if t.byID == nil || !isKnown && len(t.byID) >= maxTickets {
		t.byID = make(map[uint64]ticketPair) // each forgotten id costs one retry
	}
	t.byID[key] = ticketPair{cmp.Or(got.calls, old.calls), cmp.Or(got.offsets, old.offsets)}
}
