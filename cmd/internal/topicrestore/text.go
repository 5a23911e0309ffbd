package topicrestore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
)

// maxNames is how many cursors, groups or queues a plan's text names.
const maxNames = 10

// String returns the plan for people.
func (p *Plan) String() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, "    "+format+"\n", args...) }
	fmt.Fprintf(&b, "==> Topic %s returns as it was at %s", p.SourceTopic, p.SourceTime.Format(offline.PointTimeLayout))
	if p.Topic != p.SourceTopic {
		fmt.Fprintf(&b, ", under the name %s", p.Topic)
	}
	b.WriteString("\n")
	for _, t := range p.Returns {
		line("%s: %s in %s", t.Name, count(t.Offsets, "offset"), count(uint64(t.Partitions), "partition"))
	}
	for _, kind := range []struct {
		title string
		names []string
	}{{"Cursors", p.Cursors}, {"Groups", p.Groups}, {"Queues", p.Queues}} {
		if len(kind.names) > maxNames {
			line("%s: %s, and %d more", kind.title, strings.Join(kind.names[:maxNames], ", "), len(kind.names)-maxNames)
		} else if len(kind.names) > 0 {
			line("%s: %s", kind.title, strings.Join(kind.names, ", "))
		}
	}
	if e := p.Erased; e != nil {
		line("Erased: %s, by %s", count(e.Records, "record"), count(e.Lines, "listed erasure"))
	}
	for _, t := range p.Replaces {
		line("Deleted, after a backup: the present %s, with %s and %s", t.Name, count(t.Offsets, "offset"), count(uint64(t.Consumers), "consumer"))
	}
	for _, warning := range p.warnings() {
		line("%s", warning)
	}
	return b.String()
}

func (p *Plan) warnings() (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	for _, t := range p.Returns {
		remedy := ""
		if t.Name == p.Topic {
			remedy = " A longer -retain-age keeps them."
		}
		if t.Expired > 0 {
			add("Retention may delete %s of %s at once, by the age of %s.%s", count(t.Expired, "offset"), t.Name, cli.AgeText(t.AgeSeconds), remedy)
		}
	}
	for _, t := range p.Replaces {
		if back := p.Returns[0]; t.Name == back.Name && t.Partitions > back.Partitions {
			add("The topic goes back from %d partitions to %d, so keys move. To add them again: logd topic set -partitions %[1]d", t.Partitions, back.Partitions)
		}
	}
	if p.Revives != nil {
		add("These queues were deleted since, and return with their jobs: %s.", strings.Join(p.Revives, ", "))
	}
	if e := p.Erased; e != nil && e.Unmatched != nil {
		add("No record was found for %s of the list, first in line %d. Check the spelling.", count(uint64(len(e.Unmatched)), "key"), e.Unmatched[0])
	}
	if p.SharedBytes > 0 {
		add("The records count towards the cluster's retain.size of %s, so other topics reach it sooner.", syntax.Size(uint64(p.SharedBytes)))
	}
	if !p.LastErasure.IsZero() {
		add("The list of erasures must be complete up to %s.", p.LastErasure.Format(offline.PointTimeLayout))
	}
	if p.SourceCluster != p.Cluster {
		add("The source is from cluster %s, whose erasures this cluster cannot check.", p.SourceCluster)
	}
	replacesConsumers := slices.ContainsFunc(p.Replaces, func(t ReplacedTopic) bool { return t.Name == p.Topic && t.Consumers > 0 })
	if p.Returns[0].HasKeys && (replacesConsumers || len(p.Cursors) > 0 && p.Topic == p.SourceTopic) {
		add("If later records are lost, the cursors get TOMBSTONES_MISSED until you rewind them, since their readers may keep the lost values.")
	}
	if p.Topic != p.SourceTopic {
		add("Later erasures in %s do not reach %s.", p.SourceTopic, p.Topic)
		return all
	}
	return append(all,
		"Consumers repeat their work since then, and its outputs stay in other topics: exactly-once does not span a restore.",
		"A mirror to a standby stops this topic as recreated, until you delete the standby's copy.")
}

func count(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// String returns the result for people.
func (r *Result) String() string {
	text := fmt.Sprintf("==> Restored topic %s as of %s\n", r.Topic, r.SourceTime.Format(offline.PointTimeLayout))
	for _, c := range r.Continues[:min(len(r.Continues), maxNames)] {
		text += fmt.Sprintf("    %s continues at offset %d, beyond any lost record.\n", c.Partition, c.Next)
	}
	if len(r.Continues) > maxNames {
		text += fmt.Sprintf("    -format json lists %d more.\n", len(r.Continues)-maxNames)
	}
	if r.WasFinished {
		text += "    An earlier run has finished this restore, and nothing was changed now. To restore again, give another -work-dir.\n"
	}
	if r.Replaced != "" {
		text += fmt.Sprintf("    The backup %s has what was replaced. Erasures do not reach it, so delete it when you no longer need it.\n", r.Replaced)
	}
	return text
}

// String returns the result for people.
func (r *AbortResult) String() string {
	text := fmt.Sprintf("==> No restore of topic %s is unfinished\n", r.Topic)
	if r.IsAborted {
		text = fmt.Sprintf("==> Aborted the restore of topic %s, and deleted what it had copied\n", r.Topic)
	}
	const remedy = "    To bring it back: logd topic restore -i %s -work-dir <new directory> -no-erasures %s\n"
	switch {
	case r.IsMissing && r.Replaced != "":
		text += fmt.Sprintf("    -replace had deleted the topic already. Its records are now only in %s, so keep that file.\n", r.Replaced)
		text += fmt.Sprintf(remedy, r.Replaced, cli.NameArg(r.Topic))
	case r.IsMissing && r.IsAborted:
		text += fmt.Sprintf("    The topic does not exist now. If -replace had deleted it, its records are only in the work directory's %s, so keep that file.\n", replacedFile)
		text += fmt.Sprintf(remedy, "<that file>", cli.NameArg(r.Topic))
	case r.Replaced != "":
		text += fmt.Sprintf("    The backup %s has the topic and its dead letters as they were before.\n", r.Replaced)
	}
	return text
}
