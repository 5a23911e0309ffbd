package mirror

import (
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

var errOpenTransactions = errors.New("the source has open Kafka transactions, which a promotion would abort; " +
	"let their producers end them, or use logd transaction list and abort there")

// awaited returns the transactions that are open in the copy, for a stream that brings their outcomes.
func (p *pair) awaited() (all []*nodev1.AwaitedTransaction) {
	for _, t := range p.target.GetOpen() {
		all = append(all, &nodev1.AwaitedTransaction{TopicId: p.source.GetId(), Transaction: t})
	}
	return all
}

// lacksOutcomeOf reports whether a transaction is open in the copy that had ended in a description of its source. The cursors of
// that moment may have passed its inputs, while a promotion would still abort its outputs (R2).
func (p *pair) lacksOutcomeOf(source *nodev1.MirrorTopic) bool {
	if len(p.target.GetOpen()) == 0 {
		return false
	}
	wasOpen := make(map[record.Transaction]bool)
	for _, t := range source.GetOpen() {
		wasOpen[apiconf.TransactionOf(t)] = true
	}
	return slices.ContainsFunc(p.target.GetOpen(), func(t *nodev1.OpenTransaction) bool {
		return t.GetFirstOffset() < source.GetNext() && !wasOpen[apiconf.TransactionOf(t)]
	})
}

// hasOpenTransactions reports whether the source may still commit records that the copies have, and which a promotion would abort.
func (c *comparison) hasOpenTransactions() bool {
	return slices.ContainsFunc(c.pairs, func(p *pair) bool { return p.isFlowing() && len(p.source.GetOpen()) > 0 })
}
