// Command bank keeps accounts by event sourcing: with concurrent transfers that never overdraw one, and a projection of
// the current balances. docs/guides/keys.md walks through it.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/logd-io/logd/pkg/client"
)

var errUsage = errors.New(`usage: bank <command>, with the proxy's address in LOGD_ADDR

  open <n>                                    open the accounts 1 to n, at most 10 million
  transfer <reference> <from> <to> <amount>   move a positive whole amount, once for each reference
  statement <account>                         list an account's events
  project                                     keep the balances up to date until Ctrl-C
  balance <account>                           print an account's projected balance
  simulate <n>                                make n random transfers, and project them
  check                                       compare all balances with all events`)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, cmp.Or(os.Getenv("LOGD_ADDR"), client.DefaultAddress), os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, address string, args []string, out io.Writer) error {
	if len(args) == 0 {
		return errUsage
	}
	c, err := client.Dial(address, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Servers(ctx); err != nil { // the other calls would wait for a server
		return fmt.Errorf("start logd serve, or set LOGD_ADDR: %w", err)
	}
	b := newBank(c)
	n, _ := strconv.Atoi(args[len(args)-1]) // 0 if it is no number
	isAccountCount := 0 < n && n <= maxAccounts

	command, args := args[0], args[1:]
	switch {
	case command == "open" && len(args) == 1 && isAccountCount:
		return b.open(ctx, n)
	case command == "transfer" && len(args) == 4 && n > 0:
		return b.transfer(ctx, args[0], args[1], args[2], n)
	case command == "statement" && len(args) == 1:
		a, err := b.load(ctx, args[0])
		for _, e := range a.events {
			fmt.Fprintf(out, "%+d %q\n", e.Amount, e.Reference)
		}
		return err
	case command == "project" && len(args) == 0:
		if err := b.project(ctx); ctx.Err() == nil {
			return err
		}
		return nil
	case command == "balance" && len(args) == 1:
		balance, r, err := b.balance(ctx, args[0])
		if err != nil || r == nil {
			return cmp.Or(err, fmt.Errorf("account %q has no balance: open it, and run bank project", args[0]))
		}
		fmt.Fprintln(out, balance)
		return nil
	case command == "simulate" && len(args) == 1 && n > 0:
		return b.simulate(ctx, n)
	case command == "check" && len(args) == 0:
		accounts, total, err := b.check(ctx)
		if err == nil {
			fmt.Fprintf(out, "%d accounts hold %d, and every balance matches its events\n", accounts, total)
		}
		return err
	}
	return errUsage
}
