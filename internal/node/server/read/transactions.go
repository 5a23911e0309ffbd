package read

import (
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/pkg/apierr"
)

// explainOpen names an open record and its transaction. Whoever may read a topic may also list the transactions that write to it.
func (s *Service) explainOpen(open *catalog.OpenError) string {
	t, _ := s.Catalog.Find(open.Topic) // a deleted topic has no open records
	var id string
	for r := range t.Transactions.Open.From(0) {
		if r.From <= open.Offset && open.Offset < r.To {
			s.Replica.ReadState(func(m *machine.Machine) { id = m.TransactionalIDOf(r.Transaction) })
			break
		}
	}
	if id == "" {
		return open.Error()
	}
	return fmt.Sprintf("%v under the transactional id %.100q", open, strings.ToValidUTF8(id, "?"))
}

// refuseOpen returns the error of a read that has waited in vain.
func (s *Service) refuseOpen(open *catalog.OpenError) error {
	return apierr.NotRead{Why: s.explainOpen(open) + "; retry, or read with a stream without an end, which waits"}
}
