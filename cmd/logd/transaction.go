package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// shownPartitions is how many partitions of a transaction a line of the list names.
const shownPartitions = 3

type transactionJSON struct {
	ID             string                     `json:"transactional_id"`
	ProducerID     int64                      `json:"producer_id,string"`
	AgeSeconds     float64                    `json:"age_seconds"`
	TimeoutSeconds float64                    `json:"timeout_seconds"`
	PartitionCount uint32                     `json:"partition_count"`
	Partitions     []transactionPartitionJSON `json:"partitions"`
}

type transactionPartitionJSON struct {
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
	Offset    uint64 `json:"offset"`
}

func newTransactionJSON(t *logv1.Transaction) transactionJSON {
	out := transactionJSON{
		ID: t.GetTransactionalId(), ProducerID: t.GetProducerId(), AgeSeconds: float64(t.GetAgeMs()) / 1000, TimeoutSeconds: float64(t.GetTimeoutMs()) / 1000,
		PartitionCount: t.GetPartitionCount(), Partitions: []transactionPartitionJSON{},
	}
	for _, p := range t.GetPartitions() {
		out.Partitions = append(out.Partitions, transactionPartitionJSON{p.GetTopic(), p.GetPartition(), p.GetOffset()})
	}
	return out
}

// holds names the first offsets at which readers wait, like "orders:0 at 17, orders:1 at 5".
func (t transactionJSON) holds() string {
	var places []string
	for _, p := range t.Partitions[:min(len(t.Partitions), shownPartitions)] {
		places = append(places, fmt.Sprintf("%s at %d", record.PartitionName(p.Topic, int(p.Partition)), p.Offset))
	}
	if rest := int(t.PartitionCount) - len(places); rest > 0 {
		places = append(places, fmt.Sprintf("%d more", rest))
	}
	return cmp.Or(strings.Join(places, ", "), "-")
}

func (t transactionJSON) age() time.Duration {
	return time.Duration(t.AgeSeconds * float64(time.Second)).Round(time.Second)
}

func (t transactionJSON) row() []any {
	if t.ID == "" {
		return []any{"(in the mirror's source)", t.age(), "-", t.holds()}
	}
	return []any{t.ID, t.age(), time.Duration(t.TimeoutSeconds * float64(time.Second)).Round(time.Millisecond), t.holds()}
}

func listTransactions(ctx context.Context, connect *cli.Connect, topic string) (open *logv1.ListTransactionsResponse, _ error) {
	err := connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		open, err = leader.Transactions(ctx, topic)
		return err
	})
	return open, err
}

func transactionListCommand() cli.Command {
	return cli.Command{
		Name:     "transaction list",
		Synopsis: "List Kafka's open transactions",
		Long: `Lists the open transactions of Kafka's producers, oldest first. -address is a proxy or any node.

Readers of a partition wait at the first record of an open transaction, which HOLDS names. The
leader aborts a transaction after its TIMEOUT. You see those that write to a topic that you may
see, and those whose id you may use.`,
		Examples: `transaction list
transaction list -topic orders -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "list only the transactions for which the readers of this `topic` wait")
			return func(ctx context.Context, _ []string) error {
				open, err := listTransactions(ctx, connect, *topic)
				if err != nil {
					return err
				}
				header := []string{"TRANSACTIONAL ID", "AGE", "TIMEOUT", "HOLDS"}
				err = cli.WriteList(env.Stdout, *format, open.GetTransactions(), newTransactionJSON, header, transactionJSON.row)
				if err == nil && open.GetMore() > 0 {
					return fmt.Errorf("the list lacks %d newer transactions; narrow it with -topic", open.GetMore())
				}
				return err
			}
		},
	}
}

func transactionAbortCommand() cli.Command {
	return cli.Command{
		Name:     "transaction abort",
		Synopsis: "Abort an open Kafka transaction",
		Args:     "<transactional id>",
		Long: `Aborts the open transaction of a transactional id, as its timeout would. Nobody reads its
records, its readers go on, and its producer gets an error.

Use it for a producer that will not return. A stopped Flink job commits its last transaction when
it is restored, and loses those records if you abort it. The command needs the permission
produce.transaction on the id, or an administrator.`,
		Examples: `transaction abort billing-1
transaction abort -yes billing-1`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			yes := fs.Bool("yes", false, "do not ask for confirmation")
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 {
					return cli.Usagef("name exactly one transactional id")
				}
				var number uint64
				if !*yes {
					var err error
					number, err = confirmAbort(ctx, connect, env, *format, args[0])
					if err != nil {
						return err
					}
				}
				var aborted *logv1.Transaction
				err := connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
					aborted, err = leader.AbortTransaction(ctx, args[0], number)
					return err
				})
				if err != nil {
					return err
				}
				t := newTransactionJSON(aborted)
				if *format == cli.JSON {
					return cli.WriteJSON(env.Stdout, t)
				}
				_, err = fmt.Fprintf(env.Stdout, "Aborted the transaction of %q after %v. Partitions with its records: %d.\n", t.ID, t.age(), t.PartitionCount)
				return err
			}
		},
	}
}

// confirmAbort asks the user, and returns the number of the transaction that the question was about. Its producer may begin
// another one while the command waits.
func confirmAbort(ctx context.Context, connect *cli.Connect, env cli.Env, format cli.Format, id string) (number uint64, _ error) {
	open, err := listTransactions(ctx, connect, "")
	if err != nil {
		return 0, err
	}
	i := slices.IndexFunc(open.GetTransactions(), func(t *logv1.Transaction) bool { return t.GetTransactionalId() == id })
	if i < 0 && open.GetMore() == 0 {
		return 0, fmt.Errorf("transactional id %q has no open transaction that you may see; 'logd transaction list' shows the open ones", id)
	}
	warning := fmt.Sprintf("This discards the records of the open transaction of %q.", id)
	if i >= 0 {
		number = open.GetTransactions()[i].GetNumber()
		t := newTransactionJSON(open.GetTransactions()[i])
		warning += fmt.Sprintf(" It is %v old, and holds: %s.", t.age(), t.holds())
	}
	return number, confirm(env, format, warning, id)
}
