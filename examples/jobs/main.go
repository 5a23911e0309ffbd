// Command jobs sends a shop's mail from a queue: with retries, a rate limit, urgent mail, a reminder for tomorrow, a
// daily report, and dead jobs to look at and redrive. It prints each mail instead of sending it.
// docs/guides/queues.md walks through it.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/logd-io/logd/pkg/client"
)

var errUsage = errors.New(`usage: jobs <command>, with the proxy's address in LOGD_ADDR

  setup              create the topics and the queues
  signup <address>   add a welcome mail, and a reminder for tomorrow
  reset <address>    add a password reset, which passes all other mail
  cancel <address>   drop all unsent mail to a customer, such as the reminder
  report             add a mail to the owner every morning, until Ctrl-C
  work [domain...]   send mail until Ctrl-C, and pretend that these domains are down
  dead               list the mail that has failed permanently
  redrive            send that mail again`)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, cmp.Or(os.Getenv("LOGD_ADDR"), client.DefaultAddress), os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		warn(err)
		os.Exit(1)
	}
}

func warn(err error) { fmt.Fprintln(os.Stderr, err) }

func run(ctx context.Context, address string, args []string, out io.Writer) error {
	if len(args) == 0 {
		return errUsage
	}
	c, err := client.Dial(address, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	m := newMailer(c)

	command, args := args[0], args[1:]
	switch {
	case command == "setup" && len(args) == 0:
		return m.setUp(ctx)
	case command == "signup" && len(args) == 1:
		reminder, err := m.signUp(ctx, args[0])
		if err == nil {
			fmt.Fprintln(out, "the reminder is job", reminder)
		}
		return err
	case command == "reset" && len(args) == 1:
		return m.resetPassword(ctx, args[0])
	case command == "cancel" && len(args) == 1:
		n, err := m.queue.CancelKey(ctx, args[0])
		fmt.Fprintln(out, "cancelled:", n)
		return err
	case command == "report" && len(args) == 0:
		return ignoreInterrupt(m.report(ctx, warn))
	case command == "work":
		return ignoreInterrupt(m.work(ctx, printMail(out, args), warn))
	case command == "dead" && len(args) == 0:
		return m.listDead(ctx, out)
	case command == "redrive" && len(args) == 0:
		sent, err := m.queue.RedriveDead(ctx, client.RedriveOptions{})
		fmt.Fprintln(out, "redriven:", sent.Total())
		return err
	}
	return errUsage
}

func ignoreInterrupt(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// printMail stands in for a mail provider.
func printMail(out io.Writer, down []string) func(context.Context, mail) error {
	return func(_ context.Context, msg mail) error {
		if _, domain, _ := strings.Cut(msg.To, "@"); slices.Contains(down, domain) {
			fmt.Fprintf(out, "cannot reach %q\n", msg.To)
			return fmt.Errorf("%s is down", domain)
		}
		_, err := fmt.Fprintf(out, "sent %q to %q\n", msg.Subject, msg.To)
		return err
	}
}
