package call

import (
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// StateReader reads the replicated state.
type StateReader interface {
	ReadState(read func(*machine.Machine)) bool
}

// ExplainOpen names an open record and its transaction. Whoever may read a topic may also list the transactions that write to it.
func ExplainOpen(c *catalog.Catalog, state StateReader, open *catalog.OpenError) string {
	t, _ := c.Find(open.Topic) // a deleted topic has no open records
	var id string
	for r := range t.Transactions.Open.From(0) {
		if r.From <= open.Offset && open.Offset < r.To {
			state.ReadState(func(m *machine.Machine) { id = m.TransactionalIDOf(r.Transaction) })
			break
		}
	}
	if id == "" {
		return open.Error()
	}
	return fmt.Sprintf("%v under the transactional id %.100q", open, strings.ToValidUTF8(id, "?"))
}
