// Command audit keeps a shop's audit trail for seven years, beside a busy topic that keeps only its newest records. It finds
// and erases the records of one person, and shows that the others are unchanged. docs/guides/audit.md walks through it.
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
	"strings"
	"syscall"

	"github.com/logd-io/logd/pkg/audit"
	"github.com/logd-io/logd/pkg/client"
)

var errUsage = errors.New(`usage: audit <command>, with the proxy's address in LOGD_ADDR

  setup                      create the topics
  record <person> <action>   add an action to the trail
  traffic <n>                add n clicks, and for every hundredth an action of some visitor
  find <person>              list a person's actions, with their offsets, times and writers
  erase <person>             remove them from the disks of all nodes
  digest <dir>               store the hashes of the new actions, and print the head
  verify <dir> <head>,... [<erased offset>...]
                             compare the trail with its digests`)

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
	s := newShop(c)

	command, args := args[0], args[1:]
	switch {
	case command == "setup" && len(args) == 0:
		return s.setUp(ctx)
	case command == "record" && len(args) == 2:
		return s.record(ctx, args[0], args[1])
	case command == "traffic" && len(args) == 1:
		if n, err := strconv.Atoi(args[0]); err == nil && n > 0 {
			return s.traffic(ctx, n)
		}
	case command == "find" && len(args) == 1:
		return s.find(ctx, args[0], out)
	case command == "digest" && len(args) == 1:
		return s.digest(ctx, args[0], out)
	case command == "verify" && len(args) >= 2:
		known, err := parseKnown(args[1], args[2:])
		if err != nil {
			return err
		}
		return s.verify(ctx, args[0], known, out)
	case command == "erase" && len(args) == 1:
		n, err := s.erase(ctx, args[0])
		if err == nil {
			fmt.Fprintln(out, "erased from every disk:", n)
		}
		return err
	}
	return errUsage
}

func parseKnown(heads string, erased []string) (known audit.VerifyOptions, err error) {
	for text := range strings.SplitSeq(heads, ",") {
		head, err := audit.ParseHash(text)
		if err != nil {
			return known, err
		}
		known.Heads = append(known.Heads, head)
	}
	if len(erased) > 0 {
		known.Erased, err = audit.ParseRanges(strings.Join(erased, ","))
	}
	return known, err
}
