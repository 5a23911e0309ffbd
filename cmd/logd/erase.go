package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/erase"
	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

func eraseCommand() cli.Command {
	return cli.Command{
		Name:     "erase",
		Synopsis: "Remove records from every disk",
		Long: `Permanently replaces records by empty placeholders, and also their dead letters and redriven
copies. Offsets stay, and queues skip placeholders. On a terminal, the command asks first.
You may retry it. If it has to leave a copy, it names the topic and exits with 1.

In a topic with keys, -record-key also deletes the key and compacts the topic. The tombstone
holds the key itself for the topic's tombstone age.

The nodes then remove all erased, trimmed and deleted records from their files. -wait waits
for that, also without -topic. Backups and the disks of removed nodes keep their copies.
A running backup delays its node by up to 2h, which counts only if you give -wait-timeout.

With a bucket, -wait also waits until its objects are deleted, which takes about an hour
(bucket.delete_delay). It allows 2h more for that, unless you give -wait-timeout. A bucket with
versioning keeps old versions of the objects.

The first erasure switches an upgraded cluster to format 3, which older versions cannot read.` + manageHelp,
		Examples: `erase -topic orders -offset 17,20-29
erase -topic orders -key customer-42 -wait -mirror mirror.hcl
erase -topic orders -all -yes
erase -wait`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := &eraseCall{topicCall: topicFlags(fs, env, cli.SidecarOrNode), yes: yesFlag(fs)}
			s := &c.selection
			fs.StringVar(&s.Topic, "topic", "", "`name` of the topic")
			fs.Func("offset", "`list` of offsets and inclusive ranges, like 3,17,20-29; repeatable", func(text string) error {
				more, err := erase.ParseOffsets(text)
				s.Offsets = erase.Join(append(s.Offsets, more...))
				return err
			})
			fs.Func("record-key", "erase all records with this `key`. A topic without keys is scanned. Without -cert, -key means the same", c.setKey)
			decodeKey := keyEncodingFlag(fs)
			keys := &keyFlag{Value: fs.Lookup("key").Value}
			fs.Lookup("key").Value = keys
			fs.BoolVar(&s.All, "all", false, "erase all records and dead letters. This trims, and leaves no placeholders")
			fs.BoolVar(&c.isDryRun, "dry-run", false, "only list the records that this cluster would erase")
			fs.BoolVar(&c.shouldWait, "wait", false, "return only when no member or bucket has the records in its files")
			c.waitTimeoutFlag(fs, "a cluster's members or for a mirror")
			fs.Func("mirror", "configuration `file` of a mirror of this cluster, to erase in its target too; repeatable", func(file string) error {
				c.mirrorFiles = append(c.mirrorFiles, file)
				return nil
			})
			return func(ctx context.Context, _ []string) (err error) {
				c.hasOwnTimeout = cli.IsSet(fs, "wait-timeout")
				if s.Topic != "" && !cli.IsSet(fs, "cert") {
					c.connect.Key = env.Getenv("LOGD_KEY")
					for _, key := range keys.given {
						if err := c.setKey(key); err != nil {
							return cli.Usagef("-key: %v", err)
						}
					}
				}
				if s.Key != nil {
					s.Key, err = decodeKey(string(s.Key))
				}
				if err := cmp.Or(err, c.check()); err != nil {
					return err
				}
				return c.run(ctx)
			}
		},
	}
}

// eraseCall is one run of logd erase.
type eraseCall struct {
	topicCall
	selection            erase.Selection
	yes                  *bool
	isDryRun, shouldWait bool
	waitTimeout          time.Duration
	hasOwnTimeout        bool // waitTimeout includes backups and the bucket
	mirrorFiles          []string
}

func (c *eraseCall) waitTimeoutFlag(fs *flag.FlagSet, awaited string) {
	syntax.DurationVar(fs, &c.waitTimeout, "wait-timeout", 10*time.Minute, "longest `duration` to wait for "+awaited+"; 0 means no limit. Default: 10m")
}

// keyFlag collects the values of -key. In all commands it names the key of a certificate, but here people mean that of a record.
type keyFlag struct {
	flag.Value
	given []string
}

// Set implements flag.Value.
func (f *keyFlag) Set(text string) error {
	f.given = append(f.given, text)
	return f.Value.Set(text)
}

func (c *eraseCall) setKey(text string) error {
	if text == "" || c.selection.Key != nil {
		return errors.New("give one key that is not empty")
	}
	c.selection.Key = []byte(text)
	return nil
}

func (c *eraseCall) check() error {
	s := &c.selection
	choices := len(slices.DeleteFunc([]bool{s.Offsets != nil, s.Key != nil, s.All}, func(isSet bool) bool { return !isSet }))
	if s.Topic == "" && choices == 0 && c.shouldWait && !c.isDryRun {
		return nil
	}
	if s.Topic == "" || choices != 1 {
		return cli.Usagef("give -topic with one of -offset, -record-key and -all, or only -wait")
	}
	if err := record.CheckTopic(s.Topic); err != nil {
		return &cli.UsageError{Err: err}
	}
	return nil
}

func (c *eraseCall) run(ctx context.Context) error {
	mirrors, err := c.openMirrors()
	defer mirrors.close()
	if err != nil {
		return err
	}
	leader, err := c.connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	leader.LearnServers(ctx)
	source := c.newErasure(leader)
	if err := c.find(ctx, source, c.selection); err != nil {
		return err
	}
	out := eraseResult{erasure: source, Mirrors: []*erasure{}, Remains: []string{"backups", "mirrors not given with -mirror", "topic names", "the disks of removed nodes"}}
	if c.isDryRun {
		if err := source.plan.CheckCopies(); err != nil {
			cli.Warn(c.env, "warning: "+cli.Explain(err).Error())
		}
		return c.format.Answer(c.env.Stdout, out, source.text("==> Would erase")+source.keyNotes())
	}
	if source.plan != nil && c.env.Interactive && !*c.yes {
		if err := confirm(c.env, *c.format, strings.TrimSpace(source.text("This permanently erases")), c.selection.Topic); err != nil {
			return err
		}
	}
	for i := 0; i < len(mirrors) && c.selection.All; i++ { // a copy stops if its source trims records that it lacks
		if _, err := c.awaitCopies(ctx, mirrors[i], source); err != nil {
			return fmt.Errorf("nothing was erased: mirror %s: %w", mirrors[i].file, err)
		}
	}
	if err := source.run(ctx); err != nil {
		return err
	}
	errs := []error{source.leftErr}
	for _, m := range mirrors {
		target, err := c.eraseInTarget(ctx, m, source)
		if target != nil {
			out.Mirrors = append(out.Mirrors, target)
			if target.leftErr != nil {
				errs = append(errs, fmt.Errorf("the target of mirror %s: %w", m.file, target.leftErr))
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("the target of mirror %s may still have the records: %w", m.file, err))
		}
	}
	errs = append(errs, c.wait(ctx, source))
	if source.plan == nil {
		out.Remains = append(out.Remains, "the dead letters of deleted topics")
	}
	if source.hasBucket || slices.ContainsFunc(out.Mirrors, func(e *erasure) bool { return e.hasBucket }) {
		out.Remains = append(out.Remains, "old versions and replicas of the bucket's objects")
	}
	return errors.Join(append(errs, c.format.Answer(c.env.Stdout, out, out.text()))...)
}

func (c *eraseCall) newErasure(leader *cli.LeaderClient) *erasure {
	return &erasure{
		cluster: &erase.Cluster{Conn: leader.Conn(), Timeout: c.connect.Timeout, OnDelay: c.delayReporter()},
		Topics:  []erasedTopic{}, Pending: []pendingMember{},
	}
}

// delayReporter returns a function that prints why a wait lasts: after a few seconds, and when that changes.
func (c *eraseCall) delayReporter() func(reasons []string) {
	var shown []string
	var at time.Time
	return func(reasons []string) {
		if at.IsZero() {
			at = time.Now()
		} else if time.Since(at) >= 5*time.Second && !slices.Equal(reasons, shown) {
			shown = reasons
			at = time.Now()
			cli.Warn(c.env, "waiting: "+strings.Join(reasons, "\nwaiting: "))
		}
	}
}

func (c *eraseCall) find(ctx context.Context, e *erasure, s erase.Selection) (err error) {
	if s.Topic == "" {
		return nil
	}
	progress := cli.ShowCounter(c.env, "searching", "records")
	defer progress.Stop()
	e.cluster.OnSearch = func(offsets uint64) { progress.Add(offsets) }
	e.plan, err = e.cluster.Find(ctx, s)
	if err == nil {
		e.noteFound()
	}
	return err
}

// withWaitTimeout returns a context that ends after the timeout, unless that is 0. restart begins the timeout again.
func withWaitTimeout(ctx context.Context, timeout time.Duration) (_ context.Context, restart, stop func()) {
	// A deadline would reach the servers, whose error could then replace the reasons for the wait.
	ctx, cancel := context.WithCancelCause(ctx)
	if timeout == 0 {
		return ctx, func() {}, func() { cancel(nil) }
	}
	timer := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("-wait-timeout %s has passed", syntax.Duration(timeout))) })
	return ctx, func() { timer.Reset(timeout) }, func() {
		timer.Stop()
		cancel(nil)
	}
}

// bucketWaitTimeout is ample for the default bucket.delete_delay, and the restore points around it.
const bucketWaitTimeout = 2 * time.Hour

func (c *eraseCall) wait(ctx context.Context, e *erasure) error {
	if !c.shouldWait {
		return nil
	}
	var totalTimeout, bucketTimeout time.Duration
	if c.hasOwnTimeout {
		totalTimeout = c.waitTimeout
	} else {
		bucketTimeout = c.waitTimeout + bucketWaitTimeout
	}
	ctx, _, stopTotal := withWaitTimeout(ctx, totalTimeout)
	defer stopTotal()
	if err := c.waitForDisks(ctx, e); err != nil || e.IsDone {
		return err
	}
	ctx, _, stopBucket := withWaitTimeout(ctx, bucketTimeout)
	defer stopBucket()
	cli.Warn(c.env, "No member has the records in its files. The bucket deletes them after bucket.delete_delay, by default\n"+
		"an hour, even if you interrupt this command.")
	defer cli.ShowElapsed(c.env, "waiting for the bucket").Stop()
	return e.notePending(e.cluster.Wait(ctx, e.ID))
}

func (c *eraseCall) waitForDisks(ctx context.Context, e *erasure) error {
	ctx, restart, stop := withWaitTimeout(ctx, c.waitTimeout)
	defer stop()
	if !c.hasOwnTimeout { // the nodes limit the wait for a backup
		e.cluster.OnBackup = restart
	}
	defer cli.ShowElapsed(c.env, "waiting for all members").Stop()
	return e.notePending(e.cluster.WaitForDisks(ctx, e.ID))
}

// notePending records the result of a wait, and returns its error.
func (e *erasure) notePending(pending []*logv1.PendingMember, err error) error {
	e.Pending = e.Pending[:0]
	for _, m := range pending {
		e.hasBucket = e.hasBucket || m.GetNodeId() == erase.Bucket
		e.Pending = append(e.Pending, pendingMember{m.GetNodeId(), m.GetReason()})
	}
	e.IsDone = err == nil && len(pending) == 0
	return err
}

// The types for -format json.
type (
	eraseResult struct {
		*erasure
		Mirrors []*erasure `json:"mirrors"`
		Remains []string   `json:"remains"`
	}
	// erasure is the work in one cluster.
	erasure struct {
		ClusterID string          `json:"cluster_id"`
		ID        uint64          `json:"erasure_id"`
		Topics    []erasedTopic   `json:"topics"`
		IsDone    bool            `json:"done"`
		Pending   []pendingMember `json:"pending"`
		// KeptCopies are the topics of a mirror's target that its source has deleted.
		KeptCopies []string `json:"kept_copies,omitempty"`

		cluster   *erase.Cluster
		plan      *erase.Plan // nil: no records are selected
		hasBucket bool        // known only after a wait
		leftErr   error       // why the selected key or a copy remains
	}
	erasedTopic struct {
		Name    string `json:"name"`
		Records uint64 `json:"records"`
		Offsets string `json:"offsets"` // as for -offset

		TombstoneAge float64 `json:"tombstone_seconds,omitempty"` // a tombstone holds the key for so long
		KeepsKeys    bool    `json:"keeps_keys,omitempty"`
	}
	pendingMember struct {
		NodeID string `json:"node_id"`
		Reason string `json:"reason"`
	}
)

func (e *erasure) run(ctx context.Context) (err error) {
	var resp *logv1.EraseResponse
	if e.plan == nil {
		resp, err = e.cluster.Purge(ctx)
	} else {
		resp, err = e.plan.Run(ctx)
		e.leftErr = cli.Explain(e.plan.Check())
		e.noteFound()
	}
	e.ClusterID, e.ID = resp.GetClusterId(), resp.GetErasureId()
	return err
}

func (e *erasure) noteFound() {
	e.Topics = nil
	for _, f := range e.plan.Found() {
		e.Topics = append(e.Topics, erasedTopic{f.Topic, f.Offsets.Count(), f.Offsets.String(), f.TombstoneAge.Seconds(), f.KeepsKeys})
	}
}

// maxShownRanges is how many ranges of a topic the text lists.
const maxShownRanges = 10

func (e *erasure) text(verb string) string {
	var b strings.Builder
	for _, t := range e.Topics {
		ranges := strings.SplitN(t.Offsets, ",", maxShownRanges+1)
		if len(ranges) > maxShownRanges {
			ranges[maxShownRanges] = "..."
		}
		switch t.Records {
		case 0:
			fmt.Fprintf(&b, "%s no record of topic %s\n", verb, t.Name)
		case 1:
			fmt.Fprintf(&b, "%s 1 record of topic %s: offset %s\n", verb, t.Name, t.Offsets)
		default:
			fmt.Fprintf(&b, "%s %d records of topic %s: offsets %s\n", verb, t.Records, t.Name, strings.Join(ranges, ","))
		}
	}
	return b.String()
}

// keyNotes says where keys remain.
func (e *erasure) keyNotes() string {
	var b strings.Builder
	for _, t := range e.Topics {
		switch {
		case t.TombstoneAge > 1:
			fmt.Fprintf(&b, "    A tombstone in topic %s holds the key itself for at least %s, so that readers learn of the deletion.\n"+
				"    To remove it sooner, lower the age once they have caught up: logd topic set -tombstone-age 1s %[1]s\n", t.Name, cli.AgeText(t.TombstoneAge))
		case t.TombstoneAge > 0:
			fmt.Fprintf(&b, "    A tombstone in topic %s holds the key itself until the next compaction: logd topic compact %[1]s\n", t.Name)
		case t.KeepsKeys:
			fmt.Fprintf(&b, "    Placeholders and tombstones in topic %s keep their keys; -record-key erases a key\n", t.Name)
		}
	}
	return b.String()
}

func (r *eraseResult) text() string {
	var b strings.Builder
	for i, e := range append([]*erasure{r.erasure}, r.Mirrors...) {
		prefix, state := "==> ", "The members are removing the records from their files; 'logd erase -wait' waits for that"
		if i > 0 {
			prefix += "Mirror target " + e.ClusterID + ": "
		}
		switch {
		case e.IsDone && e.hasBucket:
			state = "Neither a member nor the bucket has erased or deleted records in its files"
		case e.IsDone:
			state = "No member has erased or deleted records in its files"
		case len(e.Pending) == 1 && e.Pending[0].NodeID == erase.Bucket:
			state = "Only the bucket may still have the records; the leader deletes them after bucket.delete_delay"
		}
		b.WriteString(e.text(prefix+"Erased") + prefix + state + "\n" + e.keyNotes())
		if e.KeptCopies != nil {
			b.WriteString("    But it still has copies of deleted topics: " + e.keptCopiesText() + "\n")
		}
	}
	return b.String() + "    Not erased: " + strings.Join(r.Remains, ", ") + "\n"
}
