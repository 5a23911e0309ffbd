package machine

import "github.com/logd-io/logd/internal/wire/record"

// TransactionalIDOf returns the id of an open transaction. It is empty in a mirror's copy, and after a restore.
func (m *Machine) TransactionalIDOf(name record.Transaction) string {
	if m.topics == nil {
		return ""
	}
	if x := m.topics.transactions.ids.ofProducer(name.ProducerID); x != nil && x.Transaction() == name {
		return x.ID
	}
	return ""
}
