// Command golang is the driver of franz-go, sarama, kafka-go and kcat. Its first argument names the client, and
// ../../README.md describes the others.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

type client interface {
	produce(ctx context.Context, codec string) error // an empty codec leaves the default
	consume(ctx context.Context, group string, count int) error
	search(ctx context.Context, millis int64) (offset int64, err error)
	transact(ctx context.Context) error
}

// target is what every command needs to reach its topic.
type target struct {
	broker string
	topic  string
	token  string
	caFile string
	tls    *tls.Config // nil without a token

	groupProtocol string // only franz-go has a choice
}

const user = "anyone"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: CLIENT COMMAND [NAME=VALUE...]")
	}
	options := map[string]string{}
	for _, option := range args[2:] {
		name, value, _ := strings.Cut(option, "=")
		options[name] = value
	}
	c, err := newClient(args[0], options)
	if err != nil {
		return err
	}
	switch args[1] {
	case "produce":
		return c.produce(ctx, options["codec"])
	case "consume":
		count, err := strconv.Atoi(options["count"])
		if err != nil {
			return err
		}
		return c.consume(ctx, options["group"], count)
	case "search":
		return searchAll(ctx, c, options["times"])
	case "transact":
		return c.transact(ctx)
	}
	return fmt.Errorf("unknown command %q", args[1])
}

func newClient(name string, options map[string]string) (client, error) {
	to := target{broker: options["broker"], topic: options["topic"], token: options["token"], caFile: options["ca"], groupProtocol: options["group.protocol"]}
	if to.token != "" {
		ca, err := os.ReadFile(to.caFile)
		if err != nil {
			return nil, err
		}
		to.tls = &tls.Config{RootCAs: x509.NewCertPool()}
		to.tls.RootCAs.AppendCertsFromPEM(ca)
	}
	switch name {
	case "franz-go":
		return franzClient(to), nil
	case "sarama":
		return saramaClient(to), nil
	case "kafka-go":
		return kafkaGoClient(to), nil
	case "kcat":
		return kcatClient(to), nil
	}
	return nil, fmt.Errorf("unknown client %q", name)
}

func searchAll(ctx context.Context, c client, times string) error {
	for text := range strings.SplitSeq(times, ",") {
		millis, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return err
		}
		offset, err := c.search(ctx, millis)
		if err != nil {
			return err
		}
		fmt.Println(offset)
	}
	return nil
}

// eachBatch calls send with the records before each empty line of the standard input.
func eachBatch(send func([]line.Record) error) error {
	var batch []line.Record
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 4<<20)
	for input.Scan() {
		if input.Text() == "" {
			if err := send(batch); err != nil {
				return err
			}
			batch = nil
			continue
		}
		r, err := line.Parse(input.Text())
		if err != nil {
			return err
		}
		batch = append(batch, r)
	}
	return input.Err()
}

// transactor is a transactional producer.
type transactor struct {
	begin  func() error
	send   func(value []byte) error
	offset func(offset int64) error
	end    func(isCommit bool) error
}

// run carries out the steps of the standard input, and confirms each.
func (x transactor) run() error {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		if err := x.step(input.Text()); err != nil {
			return err
		}
		fmt.Println("ok")
	}
	return input.Err()
}

func (x transactor) step(text string) error {
	step, argument, _ := strings.Cut(text, " ")
	switch step {
	case "begin":
		return x.begin()
	case "send":
		return x.send([]byte(argument))
	case "offset":
		offset, err := strconv.ParseInt(argument, 10, 64)
		if err != nil {
			return err
		}
		return x.offset(offset)
	}
	return x.end(step == "commit")
}
