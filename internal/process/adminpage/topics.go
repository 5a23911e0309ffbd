package adminpage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	topicsShown      = 20
	minListingPause  = 2 * time.Second        // the shortest pause between two listings
	listingTimeout   = 5 * time.Second        // for one listing
	maxListingAge    = time.Minute            // an older listing is not shown, and gives no rate
	firstListingWait = 500 * time.Millisecond // how long a viewer waits for the first listing
	// listingPauseFactor sets the pause after a listing, as a multiple of the listing's duration. So an open
	// page costs little, even in a cluster with many topics.
	listingPauseFactor = 10
)

// Topic is what the page shows of a topic.
type Topic struct {
	ID           uint64
	Name         string
	Lowest, Next uint64
	InGaps       uint64 // how many offsets a restore or a failover has left out
	Bytes        uint64 // the size of the records in [Lowest, Next)
	Held         uint64 // the disk space that cannot be freed while the topic keeps its oldest record
	LastWrite    int64  // unix nanoseconds; 0: never
	Config       record.TopicConfig
}

// series names the offsets that a rate may compare. A gap would count as a burst of records.
type series struct{ id, inGaps uint64 }

func (t *Topic) series() series { return series{t.ID, t.InGaps} }

// Topics makes the tables of the topics that were written last, and of the consumers that are furthest
// behind. It lists them only while the page has a viewer.
type Topics struct {
	list      func(context.Context) ([]Topic, error)
	measure   func(*Topic) error
	consumers func(context.Context) ([]Consumer, error) // may be nil
	wanted    chan struct{}                             // one token: a viewer has asked since the last listing began
	last      atomic.Pointer[listing]
}

// listing is the topics at one moment. It is immutable.
type listing struct {
	at        time.Time
	next      map[series]uint64
	topics    rows
	consumers rows
	replaced  chan struct{} // closed when there is a newer listing
}

// rows is the content of a table.
type rows struct {
	rows  []Row
	empty string // why there are none
}

func noRows(why string) rows { return rows{[]Row{}, why} }

// NewTopics returns a Topics that gets its topics by calling list. The optional function measure sets Lowest, Bytes
// and Held of each topic that is shown. Both functions may block.
func NewTopics(list func(context.Context) ([]Topic, error), measure func(*Topic) error) *Topics {
	t := &Topics{list: list, measure: measure, wanted: make(chan struct{}, 1)}
	t.last.Store(&listing{replaced: make(chan struct{})})
	return t
}

// Run lists the topics for viewers until ctx ends, and returns nil.
func (t *Topics) Run(ctx context.Context) error {
	for {
		select {
		case <-t.wanted:
		case <-ctx.Done():
			return nil
		}
		previous := t.last.Load()
		began := time.Now()
		t.last.Store(t.newListing(ctx, previous))
		close(previous.replaced)
		wait.SleepUnless(min(max(minListingPause, listingPauseFactor*time.Since(began)), maxListingAge/4), ctx.Done())
	}
}

// newListing returns a new listing. It computes the write rates against the given previous listing.
func (t *Topics) newListing(ctx context.Context, previous *listing) *listing {
	ctx, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	all, err := t.list(ctx)
	l := &listing{at: time.Now(), topics: noRows("No topics are visible to this process."), replaced: make(chan struct{})}
	l.consumers = t.listConsumers(ctx)
	if err != nil {
		l.topics.empty = "The topics cannot be listed: " + err.Error()
		return l
	}
	l.next = make(map[series]uint64, len(all))
	for _, topic := range all {
		l.next[topic.series()] = topic.Next
	}
	slices.SortFunc(all, func(a, b Topic) int {
		return cmp.Or(cmp.Compare(b.LastWrite, a.LastWrite), cmp.Compare(a.Name, b.Name))
	})
	for _, topic := range all[:min(len(all), topicsShown)] {
		l.topics.rows = append(l.topics.rows, t.row(topic, l.at, previous))
	}
	return l
}

func (t *Topics) row(topic Topic, now time.Time, previous *listing) Row {
	written := "never"
	rate := "–"
	lowest := "–"
	size := "–"
	held := "–"
	if topic.LastWrite != 0 {
		written = max(now.Sub(time.Unix(0, topic.LastWrite)), 0).Round(time.Second).String() + " ago"
	}
	if before, ok := previous.next[topic.series()]; ok && before <= topic.Next && now.Sub(previous.at) < maxListingAge {
		rate = fmt.Sprintf("%.1f", float64(topic.Next-before)/now.Sub(previous.at).Seconds())
	}
	if t.measure == nil || t.measure(&topic) == nil {
		lowest = strconv.FormatUint(topic.Lowest, 10)
		size = syntax.Size(topic.Bytes)
		held = syntax.Size(topic.Held)
	}
	name := topic.Name
	if topic.Config.IsPartitioned() {
		name += fmt.Sprintf(" (sum of %d partitions)", topic.Config.Partitions)
	}
	if topic.Config.Compression != record.NoCompression {
		name += " (" + topic.Config.Compression.String() + ")"
	}
	return Row{Key: topic.Name, Cells: []Cell{
		{Text: name}, {Text: written}, {Text: rate}, {Text: lowest}, {Text: strconv.FormatUint(topic.Next, 10)},
		{Text: size}, {Text: held}, {Text: ownRetention(topic.Config)},
	}}
}

// ownRetention lists the settings by which a topic keeps its records.
func ownRetention(c record.TopicConfig) string {
	var settings []string
	if c.RetainAge > 0 {
		settings = append(settings, c.RetainAge.String())
	}
	if c.RetainSize > 0 {
		settings = append(settings, syntax.Size(uint64(c.RetainSize)))
	}
	if c.Keys != record.NoKeys {
		settings = append(settings, "keys: "+c.Keys.String())
	}
	if c.CompactionLag > 0 {
		settings = append(settings, "compaction lag: "+c.CompactionLag.String())
	}
	return cmp.Or(strings.Join(settings, ", "), "–")
}

// Tables returns the topics and the consumers of the newest listing, and asks for the next. If there is
// no recent one, it waits for up to half a second.
func (t *Topics) Tables() []Table {
	l := t.last.Load()
	wait.Wake(t.wanted)
	if time.Since(l.at) >= maxListingAge {
		timer := time.NewTimer(firstListingWait)
		defer timer.Stop()
		select {
		case <-l.replaced:
			l = t.last.Load()
		case <-timer.C:
			none := noRows("The list has not arrived yet.")
			l = &listing{topics: none, consumers: none}
		}
	}
	return []Table{topicsTable(l.topics), consumersTable(l.consumers)}
}

func topicsTable(r rows) Table {
	return Table{
		ID: "topics", Caption: "Topics", Rows: r.rows, Empty: r.empty,
		Note: fmt.Sprintf("These are the %d most recently written topics; logd topic list shows all. "+
			"Size is before compression, and Holds is the space on disk.", topicsShown),
		Columns: []Column{
			{Name: "Topic"}, {Name: "Last write", Numeric: true}, {Name: "Records/s", Numeric: true},
			{Name: "Lowest offset", Numeric: true}, {Name: "Next offset", Numeric: true},
			{Name: "Size", Numeric: true}, {Name: "Holds", Numeric: true}, {Name: "Own retention", Numeric: true},
		},
	}
}
