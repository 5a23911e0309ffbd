package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func (b *bank) cursor() *client.Cursor { return b.accounts.Cursor("balances") }

// project adds each event to its account's balance exactly once, until ctx ends.
func (b *bank) project(ctx context.Context) error {
	return b.cursor().EachBatch(ctx, client.MaxParts, func(in client.Batch) error {
		for {
			parts, err := b.newBalances(ctx, in.Records)
			if err == nil {
				_, err = b.client.AppendKeysDone(ctx, "", in.Done, parts...)
			}
			if apierr.ReasonOf(err) != apierr.ReasonConflict {
				return err
			}
		}
	})
}

// newBalances returns a write for each account of the events. Its condition catches a stale read: after a restart, a
// follower may lack the last balance that the previous process wrote.
func (b *bank) newBalances(ctx context.Context, events []*logv1.Record) ([]*logv1.KeyRecords, error) {
	changes := sums{}
	for _, r := range events {
		if err := changes.add(r); err != nil {
			return nil, err
		}
	}
	var reads errgroup.Group
	parts := make([]*logv1.KeyRecords, len(changes))
	for i, number := range slices.Sorted(maps.Keys(changes)) {
		reads.Go(func() error {
			balance, read, err := b.balance(ctx, number)
			parts[i] = b.balances.Key(number).IfNewest(read).Part(&logv1.Record{Value: []byte(strconv.Itoa(balance + changes[number]))})
			return err
		})
	}
	return parts, reads.Wait()
}

// balance returns an account's projected balance and its record, which is nil if there is none yet.
func (b *bank) balance(ctx context.Context, number string) (int, *logv1.Record, error) {
	r, err := b.balances.Key(number).Get(ctx)
	if apierr.ReasonOf(err) == apierr.ReasonKeyNotFound {
		return 0, nil, nil
	} else if err != nil {
		return 0, nil, err
	}
	balance, err := decode[int](r)
	return balance, r, err
}

// sums adds up events by account.
type sums map[string]int

func (s sums) add(r *logv1.Record) error {
	e, err := decode[event](r)
	s[string(r.Key)] += e.Amount
	return err
}

// waitForBalances returns once the projection has no lag, or ctx ends.
func (b *bank) waitForBalances(ctx context.Context) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if cursor, err := b.cursor().Describe(ctx); err == nil && cursor.Lag == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// check compares all balances with all events, and returns their number and sum. The bank must be idle.
func (b *bank) check(ctx context.Context) (accounts, total int, _ error) {
	n, err := b.count(ctx) // after its linearizable reads, this client's scans are up to date
	if err != nil {
		return 0, 0, err
	}
	replayed := sums{}
	projected := sums{}
	err = b.accounts.Scan(ctx, client.Range{}, func(r *logv1.Record) error {
		if err := replayed.add(r); err != nil || replayed[string(r.Key)] >= 0 {
			return err
		}
		return fmt.Errorf("account %q is overdrawn at offset %d", r.Key, r.Offset)
	})
	if err != nil {
		return 0, 0, err
	}
	err = b.balances.Scan(ctx, client.Range{}, func(r *logv1.Record) (err error) {
		projected[string(r.Key)], err = decode[int](r) // until compaction, older balances come first
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	for number, want := range replayed {
		if projected[number] != want {
			return 0, 0, fmt.Errorf("account %q has %d, but its projected balance is %d: let bank project catch up", number, want, projected[number])
		}
		total += want
	}
	if total != n*openingBalance {
		return 0, 0, fmt.Errorf("%d accounts hold %d instead of %d", n, total, n*openingBalance)
	}
	return n, total, nil
}
