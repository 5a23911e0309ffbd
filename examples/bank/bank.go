package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

const (
	openingBalance = 100
	maxAccounts    = 10_000_000
)

var (
	errNoAccount = errors.New("no such account")
	errNoFunds   = errors.New("insufficient funds")
)

// bank has two topics. In both, a record's key is the number of an account.
type bank struct {
	client   *client.Client
	accounts *client.Topic // every event
	balances *client.Topic // each account's sum, derived from the events
}

func newBank(c *client.Client) *bank { return &bank{c, c.Topic("accounts"), c.Topic("balances")} }

// event changes the balance of one account.
type event struct {
	Reference string `json:"reference"`
	Amount    int    `json:"amount"`
}

func (e event) record() *logv1.Record {
	value, _ := json.Marshal(e) // cannot fail for this type
	return &logv1.Record{Value: value}
}

func decode[T event | int](r *logv1.Record) (value T, _ error) {
	if err := json.Unmarshal(r.Value, &value); err != nil {
		return value, fmt.Errorf("the record at offset %d is not the bank's: %w", r.Offset, err)
	}
	return value, nil
}

// open opens those of the accounts 1 to n that are missing.
func (b *bank) open(ctx context.Context, n int) error {
	if _, err := b.accounts.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory)}); err != nil {
		return err
	}
	if _, err := b.balances.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysNewest)}); err != nil {
		return err
	}
	opened, err := b.count(ctx)
	for opened < n && err == nil {
		var parts []*logv1.KeyRecords
		for range min(n-opened, client.MaxParts) {
			opened++
			parts = append(parts, b.accounts.Key(strconv.Itoa(opened)).IfAbsent().Part(event{"opened", openingBalance}.record()))
		}
		_, err = b.client.AppendKeys(ctx, "", parts...)
	}
	return err
}

// count returns the number of accounts. They are opened in order, so a binary search finds the last.
func (b *bank) count(ctx context.Context) (n int, failed error) {
	n = sort.Search(maxAccounts, func(i int) bool {
		_, err := b.accounts.Key(strconv.Itoa(i + 1)).Linearizable().Get(ctx)
		if err != nil && apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
			failed = err
		}
		return err != nil
	})
	return n, failed
}

type account struct {
	events  []event
	balance int
	newest  *logv1.KeyResult // the last event
}

func (a account) has(reference string) bool {
	return slices.ContainsFunc(a.events, func(e event) bool { return e.Reference == reference })
}

// load replays an account. The read is linearizable, since no condition would catch a refusal that rests on a stale balance.
func (b *bank) load(ctx context.Context, number string) (a account, _ error) {
	for found, err := range b.accounts.Key(number).Linearizable().FindHistory(ctx, client.HistoryOptions{}) {
		if err != nil {
			return a, err
		}
		e, err := decode[event](found.Record)
		if err != nil {
			return a, err
		}
		a = account{append(a.events, e), a.balance + e.Amount, found}
	}
	if a.events == nil {
		return a, fmt.Errorf("%w: %q", errNoAccount, number)
	}
	return a, nil
}

// transfer moves money, unless the payer's account has an event with that reference already.
func (b *bank) transfer(ctx context.Context, reference, from, to string, amount int) error {
	if _, err := b.load(ctx, to); err != nil {
		return err
	}
	for {
		payer, err := b.load(ctx, from)
		if err != nil || payer.has(reference) {
			return err
		}
		if payer.balance < amount {
			return fmt.Errorf("%w: account %s has %d", errNoFunds, from, payer.balance)
		}
		_, err = b.client.AppendKeys(ctx, "",
			b.accounts.Key(from).IfFound(payer.newest).Part(event{reference, -amount}.record()),
			b.accounts.Key(to).Part(event{reference, amount}.record()))
		if apierr.ReasonOf(err) != apierr.ReasonConflict {
			return err
		}
	}
}
