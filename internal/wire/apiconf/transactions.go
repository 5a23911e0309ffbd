package apiconf

import (
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// OpenTransaction returns the message for a transaction whose first record in a partition has that offset.
func OpenTransaction(t record.Transaction, first record.Offset) *nodev1.OpenTransaction {
	return &nodev1.OpenTransaction{ProducerId: t.ProducerID, Opened: t.Opened, FirstOffset: uint64(first)}
}

// TransactionOf returns the transaction that a message names.
func TransactionOf(m *nodev1.OpenTransaction) record.Transaction {
	return record.Transaction{ProducerID: m.GetProducerId(), Opened: m.GetOpened()}
}
