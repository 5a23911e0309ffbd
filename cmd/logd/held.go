package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file tells users for which Kafka transaction a reader waits.

const (
	// longHold is the age from which a command that keeps reading names a transaction, and how often it asks.
	longHold = 15 * time.Second
	// holdsTimeout bounds that question, which needs a leader. The command itself may need none.
	holdsTimeout = 5 * time.Second
	// maxHeldTopics is for how many topics a list names the transaction.
	maxHeldTopics = 5
)

const heldHelp = `

HELD appears while records wait for an open Kafka transaction, and a warning names that. Those
records count in no other column.`

type holdable interface{ GetHeld() uint64 }

func isAnyHeld[T holdable](all []T) bool {
	return slices.ContainsFunc(all, func(each T) bool { return each.GetHeld() > 0 })
}

// withHeld adds a cell to a row, or a title to a header, if the table has the column HELD.
func withHeld[T any](cells []T, hasColumn bool, held T) []T {
	if !hasColumn {
		return cells
	}
	return append(cells, held)
}

func heldFacts(held uint64) []cli.Fact {
	if held == 0 {
		return nil
	}
	return []cli.Fact{{Name: "Held", Value: fmt.Sprintf("%d, by an open Kafka transaction", held)}}
}

// heldTopics returns the first topics in which any of the cursors, queues or partitions of a group is held.
func heldTopics[T interface {
	holdable
	GetTopic() string
}](all ...T) (topics []string) {
	for _, each := range all {
		if each.GetHeld() > 0 && len(topics) < maxHeldTopics && !slices.Contains(topics, each.GetTopic()) {
			topics = append(topics, each.GetTopic())
		}
	}
	return topics
}

// heldTopicsOfGroups is heldTopics for a list of groups, which names no topics. It asks for the partitions of the first held ones.
func heldTopicsOfGroups(ctx context.Context, connect *cli.Connect, groups []*logv1.Group) []string {
	held := slices.DeleteFunc(slices.Clone(groups), func(g *logv1.Group) bool { return g.GetHeld() == 0 })
	var partitions []*logv1.GroupPartition
	for _, g := range held[:min(len(held), maxHeldTopics)] {
		_ = connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error { // the list stands without the names
			found, err := leader.DescribeGroup(ctx, g.GetName())
			partitions = append(partitions, found.GetPartitions()...)
			return err
		})
	}
	return heldTopics(partitions...)
}

// oldestTransaction returns nil if the topic has no open records. It also does after an error, since the caller's own work goes on.
func oldestTransaction(ctx context.Context, connect *cli.Connect, topic string) *logv1.Transaction {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout)
	defer cancel()
	open, err := listTransactions(ctx, connect, topic)
	if err != nil || len(open.GetTransactions()) == 0 {
		return nil
	}
	return open.GetTransactions()[0]
}

// warnOfHolds names the oldest open transaction of each topic.
func warnOfHolds(ctx context.Context, env cli.Env, connect *cli.Connect, topics []string) {
	for _, topic := range topics {
		if oldest := oldestTransaction(ctx, connect, topic); oldest != nil {
			warnOfHold(env, topic, oldest)
		}
	}
}

// warnOfEarlyEnd names the transaction at which a cursor's run may have ended. A running producer always has a young one, which
// delays a reader no more than a follower's lag does.
func warnOfEarlyEnd(ctx context.Context, env cli.Env, connect *cli.Connect, topic string) {
	if oldest := oldestTransaction(ctx, connect, topic); isOlderThan(oldest, time.Second) {
		warnOfHold(env, topic, oldest)
	}
}

func isOlderThan(t *logv1.Transaction, age time.Duration) bool {
	return t != nil && time.Duration(t.GetAgeMs())*time.Millisecond >= age
}

func warnOfHold(env cli.Env, topic string, open *logv1.Transaction) {
	t := newTransactionJSON(open)
	name := fmt.Sprintf("the open Kafka transaction %q", t.ID)
	if t.ID == "" {
		name = "an open Kafka transaction of the mirror's source"
	}
	warnf(env)("readers of %s wait for %s, which is %v old and holds %s; see 'logd transaction list'", topic, name, t.age(), t.holds())
}

// watchHolds names each transaction of a topic once, when it has been open for minAge. It asks at that interval until the caller
// calls stop.
func watchHolds(ctx context.Context, env cli.Env, connect *cli.Connect, topic string, minAge time.Duration) (stop func()) {
	if topic == "" { // only the proxy knows which topic that is
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var named *logv1.Transaction
	stopAsking := cli.RunEvery(minAge, func() {
		oldest := oldestTransaction(ctx, connect, topic)
		isNamed := oldest.GetProducerId() == named.GetProducerId() && oldest.GetNumber() == named.GetNumber()
		if !isNamed && isOlderThan(oldest, minAge) {
			named = oldest
			warnOfHold(env, topic, oldest)
		}
	})
	return func() {
		cancel()
		stopAsking()
	}
}
