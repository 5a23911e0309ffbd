package packer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	rescanPause = 5 * time.Second
	// maxNamed is the most files, and the most topics, that a message names.
	maxNamed = 5
)

// Loss describes the files of which no member has an intact copy.
type Loss struct {
	Files  int
	Advice string
}

// rescan notices files that were removed or put back, and those that no peer can repair. It takes at most a fiftieth of the time.
func (p *Packer) rescan(ctx context.Context) bool {
	began := time.Now()
	v := p.Catalog.View()
	if len(v.Runs) == 0 {
		p.packs.SetLost(nil)
		p.loss.Store(new(Loss))
		return false
	}
	restored, err := p.packs.Rescan(v.Runs)
	if err != nil {
		p.Logger.Warn("cannot check the packs", "err", err)
	}
	for _, f := range restored {
		p.Logger.Info("pack is intact again", "file", pack.Name(f))
	}
	pause := min(max(rescanPause, 50*time.Since(began)), 5*time.Minute)
	var loss Loss
	lost := p.lostFiles(ctx, v)
	p.packs.SetLost(lost)
	if len(lost) > 0 {
		loss = Loss{len(lost), p.advise(v, lost)}
	}
	was := p.loss.Swap(&loss)
	if loss.Files > 0 && loss != *was {
		p.Logger.Error(loss.Advice)
	}
	wait.SleepUnless(pause, ctx.Done())
	return false
}

// lostFiles returns the files that every member reports as missing. If a member does not respond, no file counts as
// lost, since that member may have them all.
func (p *Packer) lostFiles(ctx context.Context, v *catalog.View) []manifest.File {
	c := p.Node.Cluster()
	// The leader rebuilds key files, and the evictor downloads what the bucket has.
	lost := slices.DeleteFunc(p.packs.Missing(v.Runs), func(f manifest.File) bool { return f.IsKeys || p.packs.IsInBucket(f) })
	// Reads of a lost file fail as corrupt, so an outdated manifest or an unknown membership must not declare a loss.
	if len(lost) == 0 || !c.IsReady || len(c.Members) == 0 {
		return nil
	}
	statuses := p.Statuses(ctx, c.Members)
	for _, id := range c.Members {
		lost = slices.DeleteFunc(lost, func(f manifest.File) bool { return !slices.Contains(statuses[id].Missing, f.Number) })
	}
	return lost
}

// advise tells an operator how to get lost files back, or how to do without them.
func (p *Packer) advise(v *catalog.View, lost []manifest.File) string {
	var paths []string
	for _, f := range lost {
		paths = append(paths, p.packs.Path(f))
	}
	advice := fmt.Sprintf("no node has an intact copy of %s. Put one there, as from a snapshot of any node's disk; the node needs no restart", firstOf(paths))
	if isUploaded := lost[0].Compare(v.Bucket.Uploaded) <= 0; isUploaded && p.Bucket.Store == nil {
		advice = "this cluster has uploaded packs, but this node has no bucket block: add it. Otherwise " + advice
	} else if isUploaded {
		advice += fmt.Sprintf(". Or restore an earlier version of the object of that name in %s/%s", p.Bucket.Store.URL(), bucket.PacksDir)
	}
	advice += ". Without a copy, logd recover -accept-damage on a stopped node saves all intact records, and first lists the others"
	if len(p.Node.Cluster().Members) > 1 {
		advice += "; it rebuilds the cluster from that node"
	}
	if commands := p.trimCommands(v, lost); commands != "" {
		advice += ". As a last resort, delete the unreadable records and all older ones of their topics, intact or not: " + commands
	}
	return advice
}

func (p *Packer) trimCommands(v *catalog.View, lost []manifest.File) string {
	var commands []string
	trims := p.trimsFor(v, lost)
	for _, name := range slices.Sorted(maps.Keys(trims)) {
		commands = append(commands, fmt.Sprintf("logd topic trim -before %d %s", trims[name], p.trimArgument(name)))
	}
	return firstOf(commands)
}

// trimArgument returns how a command line names one partition.
func (p *Packer) trimArgument(name string) string {
	if record.BaseTopic(name) == name && p.Catalog.Partitions(name) > 1 {
		name = record.PartitionName(name, 0)
	}
	if strings.HasPrefix(name, "-") {
		return "-- " + name
	}
	return name
}

func firstOf(list []string) string {
	if len(list) <= maxNamed {
		return strings.Join(list, "; ")
	}
	return fmt.Sprintf("%s; and %d more", strings.Join(list[:maxNamed], "; "), len(list)-maxNamed)
}

// trimsFor returns, for each affected topic, the offset below which an operator must trim it to do without the lost
// files. Once all records of a file are deleted, the leader drops it without reading it.
func (p *Packer) trimsFor(v *catalog.View, lost []manifest.File) map[string]record.Offset {
	trims := make(map[string]record.Offset)
	rules := p.rules()
	for i, run := range slices.Backward(v.Runs) {
		if slices.Contains(lost, run.Index) { // the run goes only when all records up to its end are deleted
			topics, _ := p.Catalog.List() // after an error, the next round tries again
			for _, t := range topics {
				isAffected := (t.HasRecords() || t.HasPins()) && t.WithPins().Floor < run.To
				if end, err := p.Catalog.Records.OffsetFrom(t.WithPins(), run.To); err == nil && isAffected {
					trims[t.Name] = max(trims[t.Name], end)
				}
			}
			break
		}
		if packs := slices.DeleteFunc(slices.Clone(run.Packs), func(f manifest.File) bool { return !slices.Contains(lost, f) }); len(packs) > 0 {
			ends, _ := p.packs.Ends(&v.Runs[i], packs, rules) // a peer has the index
			for id, end := range ends {
				if t, err := p.Catalog.FindID(id); err == nil {
					trims[t.Name] = max(trims[t.Name], end)
				}
			}
		}
	}
	return trims
}
