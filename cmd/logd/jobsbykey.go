package main

import (
	"context"
	"flag"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/jobrange"
)

// byKeyHelp is part of the help of the commands that change the jobs of a key.
const byKeyHelp = `

-record-key chooses all jobs of a key in all partitions, in place of offsets. The topic needs
keys, and you also need permission to receive.`

// jobKeyFlags declares -record-key and -key-encoding. The result returns the key, or "" without the flag.
func jobKeyFlags(fs *flag.FlagSet) func() (string, error) {
	var text *string
	fs.Func("record-key", "choose the jobs whose records have this `key`", onlyOnce(func(s string) error {
		text = &s
		return nil
	}))
	decode := keyEncodingFlag(fs)
	return func() (string, error) {
		if text == nil {
			return "", nil
		}
		key, err := decode(*text)
		return string(key), err
	}
}

// chosenJobsAction is jobsAction for a command that takes either offsets or a key. For a key without jobs, the callback gets none.
func chosenJobsAction(fs *flag.FlagSet, env cli.Env, do func(context.Context, *consumerCall, jobrange.Chosen) error) cli.Action {
	chosenKey := jobKeyFlags(fs)
	return jobsAction(fs, env, func(ctx context.Context, c *consumerCall, offsets []uint64) error {
		key, err := chosenKey()
		if err != nil {
			return err
		}
		if (key == "") == (len(offsets) == 0) {
			return cli.Usagef("give either the jobs' offsets after the queue, or -record-key; 'logd queue jobs' lists them")
		}
		if key == "" {
			return do(ctx, c, jobrange.Chosen{c.Topic: offsets})
		}
		chosen, err := c.queue().ChooseByKey(ctx, key)
		if err != nil {
			return err
		}
		return do(ctx, c, chosen)
	})
}
