package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/export"
)

// isFile returns whether path is a file and not a directory.
func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// isBackup reports whether path names a backup (a file, a pipe, or "-" for stdin) rather than a data directory.
func isBackup(path string) bool {
	info, err := os.Stat(path)
	return path == "-" || err == nil && !info.IsDir()
}

// openInput opens a file, or stdin if its name is "-".
func openInput(env cli.Env, file string) (io.ReadCloser, error) {
	if file == "-" {
		return io.NopCloser(env.Stdin), nil
	}
	return os.Open(file)
}

// verifiedBackup describes a backup.
type verifiedBackup struct {
	Cluster   string          `json:"cluster_id"`
	First     record.Offset   `json:"first_offset"` // First and Next are of the topic "default"
	Next      record.Offset   `json:"next_offset"`
	MadeAt    time.Time       `json:"made_at"`
	Topics    []savedTopic    `json:"topics"`
	Consumers []savedConsumer `json:"consumers"`
}

// savedTopic describes a topic of a backup.
type savedTopic struct {
	Name   string        `json:"name"`
	First  record.Offset `json:"first_offset"`
	Next   record.Offset `json:"next_offset"`
	Retain float64       `json:"retain_seconds"`
}

func savedTopics(topics []export.Topic) (out []savedTopic) {
	for _, t := range topics {
		out = append(out, savedTopic{t.Name, t.First, t.Next, t.Config.RetainAge.Seconds()})
	}
	return out
}

// contentsText returns what a backup contains, in a few words.
func contentsText(topics []export.Topic) string {
	if len(topics) != 1 {
		return fmt.Sprintf("%d records in %d topics", export.Records(topics), len(topics))
	}
	text := fmt.Sprintf("the records [%d, %d)", topics[0].First, topics[0].Next)
	if topics[0].Name != record.DefaultTopic {
		text += " in topic " + topics[0].Name
	}
	return text
}

// byteCounter counts the bytes that are written to it.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

// verifyBackup reads a file of logd backup or logd inspect export to its end. It fails if the
// file is incomplete or damaged.
func verifyBackup(env cli.Env, file string, format cli.Format) error {
	in, err := openInput(env, file)
	if err != nil {
		return err
	}
	defer in.Close()
	var read byteCounter
	meter := cli.ShowProgress(env, func() string { return fmt.Sprintf("verifying: %d MiB", read.Load()>>20) })
	h, next, err := export.Check(io.TeeReader(bufio.NewReaderSize(in, 1<<20), &read))
	meter.Stop()
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	topics := h.Contents(next)
	defaultTopic := export.Default(topics)
	out := verifiedBackup{h.Cluster, defaultTopic.First, defaultTopic.Next, time.Unix(0, h.MadeAt).UTC(), savedTopics(topics), savedConsumers(h.Consumers)}
	err = format.Answer(env.Stdout, out, fmt.Sprintf("==> The backup of %s is complete: %s of cluster %s\n",
		out.MadeAt.Format(time.RFC3339), contentsText(topics), out.Cluster))
	if err != nil || format == cli.JSON || h.Topics == nil {
		return err
	}
	rows := cli.NewRows("TOPIC", "FIRST", "NEXT", "RETAIN")
	for _, t := range out.Topics {
		rows.Add(t.Name, uint64(t.First), uint64(t.Next), ageText(t.Retain))
	}
	if err := rows.Write(env.Stdout); err != nil || h.Consumers == nil {
		return err
	}
	fmt.Fprintln(env.Stdout)
	return savedConsumerRows(out.Consumers).Write(env.Stdout)
}
