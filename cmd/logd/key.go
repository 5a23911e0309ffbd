package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/logd-io/logd/cmd/internal/produce"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

const keyWriteHelp = `

If a condition does not hold, the command changes nothing and exits with 5. Conditions and
deletions need a topic with keys: see 'logd topic set'. The command retries until -timeout. To
retry after exit code 1 without a duplicate, give both runs the same -request-id.`

func keyPutCommand() cli.Command {
	return cli.Command{
		Name:     "key put",
		Synopsis: "Append records to a key, optionally on a condition",
		Args:     "<key> [<value>...]",
		Long: `Appends each value as a record of the key, all or none, and prints the offset of the last.
Without a value, all of standard input is one value, byte for byte. The topic must exist. If it
has no keys, the command warns, since retention treats the value like any record.` + keyWriteHelp,
		Examples: `key put -topic prices apple 1.20
key put -topic accounts -if-absent ann opened
key put -topic accounts -if-offset 17 -request-id transfer-9 ann -- -50
key put -topic reminders -if-absent -delay 1d ann confirm
key put -topic images logo <logo.png`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			var headers []*logv1.Header
			headerFlag(fs, &headers)
			c := keyWriteFlags(fs, env)
			c.due.bind(fs)
			return func(ctx context.Context, args []string) error {
				if err := c.parse(args[:min(len(args), 1)]); err != nil {
					return err
				}
				values := args[1:]
				if len(values) == 0 {
					value, err := readValue(ctx, env)
					if err != nil {
						return fmt.Errorf("standard input: %w", err)
					}
					values = []string{value}
				}
				var records []*logv1.Record
				for _, value := range values {
					records = append(records, &logv1.Record{Value: []byte(value), Headers: headers})
				}
				return c.write(ctx, func(key client.Key) *logv1.KeyRecords { return key.Part(records...) })
			}
		},
	}
}

// readValue refuses an empty input, so that a failed command in a pipeline does not replace a value.
func readValue(ctx context.Context, env cli.Env) (string, error) {
	if env.Interactive {
		fmt.Fprintln(env.Stderr, "Type the value. Press Ctrl-D to end.")
	}
	var value []byte
	done := make(chan error, 1)
	go func() { // not joined, since the read of a terminal cannot be interrupted
		var err error
		value, err = produce.ReadValue("-", env.Stdin)
		if err == nil && len(value) == 0 {
			err = errors.New("it is empty; for an empty value, give the argument ''")
		}
		done <- err
	}()
	select {
	case err := <-done:
		// An interrupt also ends the writer of a pipe, so the value may be cut although the read has succeeded.
		return string(value), cmp.Or(err, context.Cause(ctx))
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

func keyDeleteCommand() cli.Command {
	return cli.Command{
		Name:     "key delete",
		Synopsis: "Delete a key with all its records",
		Args:     "<key>",
		Long: `Appends a tombstone, and prints its offset. The key's records leave 'logd key get' and 'logd key
history' at once, and the topic with its next compaction. The key need not exist. To remove
the records from all disks now, with their dead letters, use 'logd erase -record-key'.` + keyWriteHelp,
		Examples: `key delete -topic prices apple
key delete -topic locks -if-offset 17 nightly`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := keyWriteFlags(fs, env)
			return func(ctx context.Context, args []string) error {
				if err := c.parse(args); err != nil {
					return err
				}
				return c.write(ctx, client.Key.DeletePart)
			}
		},
	}
}

// keyCall is one run of a command on a key.
type keyCall struct {
	env     cli.Env
	connect *cli.Connect
	topic   *string
	decode  func(string) ([]byte, error)
	key     []byte
}

func keyFlags(fs *flag.FlagSet, env cli.Env) keyCall {
	return keyCall{env: env, connect: cli.ConnectFlags(fs, env, cli.Sidecar), topic: topicFlag(fs, "`topic` of the key; required"), decode: keyEncodingFlag(fs)}
}

func (c *keyCall) parse(args []string) (err error) {
	isKeyInFlag := c.connect.Key != "" && c.connect.Cert == "" // the user took -key for the record's key
	if *c.topic == "" || len(args) != 1 || isKeyInFlag {
		return cli.Usagef("give -topic, and one key as an argument; -key is the file that goes with -cert")
	}
	c.key, err = c.decode(args[0])
	return err
}

func (c *keyCall) run(use func(*client.Client, client.Key) error) error {
	leader, err := c.connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	return cli.WithKeyExitCode(use(leader.Client, leader.Topic(*c.topic).WithTimes().Key(string(c.key))))
}

// keyWrite is one run of logd key put or delete.
type keyWrite struct {
	keyCall
	format             *cli.Format
	requestID          string
	ifOffset           *uint64
	ifPartition        *int // in which ifOffset counts; nil: -topic says it
	ifAbsent, ifExists bool
	due                dueFlags
}

func keyWriteFlags(fs *flag.FlagSet, env cli.Env) *keyWrite {
	c := &keyWrite{keyCall: keyFlags(fs, env), format: cli.FormatFlag(fs)}
	fs.StringVar(&c.requestID, "request-id", "", "`id` that makes the command idempotent, for 24 hours by default. Default: a random one")
	fs.BoolVar(&c.ifAbsent, "if-absent", false, "only if the key does not exist")
	fs.BoolVar(&c.ifExists, "if-exists", false, "only if the key exists")
	fs.Func("if-offset", "only if the key's newest record has this `offset`; with partitions, write 2:17 for offset 17 of partition 2. Default: any", c.parseIfOffset)
	return c
}

// parseIfOffset takes an offset as logd key get -offsets prints it.
func (c *keyWrite) parseIfOffset(text string) error {
	errSyntax := errors.New("write a whole number, 0 or more, or a partition and an offset such as 2:17")
	text = strings.TrimSpace(text)
	c.ifPartition = nil
	if before, after, hasPartition := strings.Cut(text, ":"); hasPartition {
		partition, err := strconv.Atoi(before)
		if err != nil || partition < 0 || partition >= record.MaxPartitions {
			return errSyntax
		}
		c.ifPartition = &partition
		text = after
	}
	offset, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return errSyntax
	}
	c.ifOffset = &offset
	return nil
}

// conditionInPartition returns the condition of an -if-offset that names a partition.
func (c *keyWrite) conditionInPartition(ctx context.Context, server *client.Client) (*logv1.KeyCondition, error) {
	partition, err := server.Topic(record.PartitionName(record.BaseTopic(*c.topic), *c.ifPartition)).Describe(ctx)
	if err != nil {
		return nil, err
	}
	return &logv1.KeyCondition{Expected: &logv1.KeyCondition_PartitionOffset{PartitionOffset: *c.ifOffset}, PartitionId: partition.GetId()}, nil
}

type keyWriteResult struct {
	Offset    uint64  `json:"offset"`
	Partition *uint32 `json:"partition,omitempty"` // for the bare name of a topic with several
}

func (c *keyWrite) write(ctx context.Context, part func(client.Key) *logv1.KeyRecords) error {
	return c.run(func(server *client.Client, key client.Key) error {
		switch {
		case c.ifAbsent && (c.ifExists || c.ifOffset != nil):
			return cli.Usagef("-if-absent contradicts -if-exists and -if-offset")
		case c.ifOffset != nil:
			key = key.IfOffset(*c.ifOffset)
		case c.ifAbsent:
			key = key.IfAbsent()
		case c.ifExists:
			key = key.IfExists()
		}
		ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
		defer cancel()
		request := part(key)
		if c.ifPartition != nil {
			condition, err := c.conditionInPartition(ctx, server)
			if err != nil {
				return err
			}
			request.Condition = condition
		}
		locations, err := c.due.appendKey(ctx, server, c.requestID, request)
		if err != nil {
			return err
		}
		defer c.warnIfNoKeys(ctx, server)
		at := locations[0]
		return c.format.Answer(c.env.Stdout, keyWriteResult{at.Offset, at.Partition}, locationText(at.Offset, at.Partition)+"\n")
	})
}

// warnIfNoKeys follows a write that has succeeded, so it ignores its own failure.
func (c *keyWrite) warnIfNoKeys(ctx context.Context, server *client.Client) {
	t, err := server.Topic(*c.topic).Describe(ctx)
	if err == nil && t.GetKeys() == 0 {
		warnf(c.env)("topic %[1]s has no keys, so retention treats this value like any record, and reads by key scan the topic. "+
			"To index it and exempt it from the cluster's retention: logd topic set -keys history %s", t.GetName(), cli.WholeTopicArg(t.GetName()))
	}
}

// keyEncodingFlag adds -key-encoding, and returns the function that decodes a key. An argument cannot hold a zero byte.
func keyEncodingFlag(fs *flag.FlagSet) func(text string) ([]byte, error) {
	encoding := "text"
	cli.ChoiceVar(fs, &encoding, "key-encoding", "how the record's key is written. Default: text", "text", "hex", "base64")
	return func(text string) (key []byte, err error) {
		switch compact := strings.Join(strings.Fields(text), ""); encoding {
		case "hex":
			key, err = hex.DecodeString(strings.TrimPrefix(compact, "0x"))
		case "base64":
			key, err = base64.RawStdEncoding.DecodeString(strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(compact, "=")))
		default:
			key = []byte(text)
		}
		if err != nil {
			return nil, cli.Usagef("the key is not %s: %w", encoding, err)
		} else if len(key) == 0 {
			return nil, cli.Usagef("the key is empty; give at least one byte")
		}
		return key, nil
	}
}
