package deletions

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// choices has the values that the steps give to each field of a configuration. Topics share few ages, since those with
// the same age share a floor.
type choices map[string][]any

var (
	topicChoices = choices{
		"RetainAge":      {0, 0, 10 * time.Second, time.Minute, 2 * time.Minute, time.Hour},
		"RetainSize":     {0, 0, 4 << 10, 16 << 10, 1 << 20},
		"KeepUnfinished": {false, true},
		"Keys":           {record.NoKeys, record.KeysHistory, record.KeysNewest},
		"TombstoneAge":   {0, 5 * time.Second, 30 * time.Second, time.Hour},
		"AppendOnly":     {false, true},
		"Partitions":     {0, 0, 2, 3},
		"CompactionLag":  {0, 20 * time.Second, time.Hour},
		"Compression":    {record.NoCompression, record.Zstd, record.Zstd},
	}
	blockChoices = choices{
		"RetainAge":      {0, time.Minute, 2 * time.Minute, time.Hour},
		"RetainSize":     {0, 1 << 20, 2 << 20},
		"KeepUnfinished": {false, true},
		"Keys":           {"", "history", "newest"},
		"TombstoneAge":   {0, 5 * time.Second, time.Hour},
		"AppendOnly":     {false, true},
		"Partitions":     {0, 0, 2},
		"CompactionLag":  {0, 20 * time.Second, time.Hour},
		"Compression":    {"", "zstd", "none"},
	}
	queueChoices = choices{
		"Lease":       {time.Second, 30 * time.Second, time.Hour, time.Millisecond}, // the last is refused
		"MaxAttempts": {1, 2, 5},
		"MaxOpen":     {1, 3, 500},
		"ByKey":       {false, true},
		"Paused":      {false, false, true},
		"Backoff":     {0, time.Second, 10 * time.Minute},
		"MaxBackoff":  {0, 20 * time.Minute},
		"MaxBlocked":  {0, 2},
		"DeadAge":     {0, 10 * time.Second, 90 * time.Second, time.Hour},
		"RateLimit":   {0, 2, 100},
		"RatePeriod":  {0, 10 * time.Second},
		"Cron":        {"", "0 0 1 7 *"}, // virtual time begins in January; see periodicJobs
		"CronZone":    {"", "Europe/Berlin"},
		"Unique":      {false, true},
		"SkipOverlap": {false, true},
		"RateBurst":   {0, 1, 5},
	}
	retainChoices = choices{
		"Retain.Age":  {0, time.Minute, 2 * time.Minute, time.Hour},
		"Retain.Size": {0, smallCluster, 1 << 20},
	}
	// otherChoices has the other settings of a reload. Of most, the manual says: "A lower limit deletes nothing."
	otherChoices = choices{
		"Topics.Max": {3}, "Topics.MaxPerPrincipal": {1}, "Topics.Create": {false}, "Topics.CreationsPerMinute": {1}, "Topics.Metrics": {[]string{"red"}},
		"ACL.ConsumerNames": {"off"}, // the others need a policy
		"Topics.Protect":    {[]string{"red", "b*"}},
		"Cursors.Max":       {1}, "Cursors.MaxPerPrincipal": {1},
		"Queues.Max": {1}, "Queues.MaxPerPrincipal": {1}, "Queues.MaxJobs": {3}, "Queues.Create": {new(false)},
		"RequestIDs.Max": {1}, "RequestIDs.Age": {2 * time.Minute},
		"Transactions.MaxTimeout": {2 * time.Hour},
		"Limits.ProduceRate":      {1 << 20}, "Limits.ConsumeRate": {1 << 20}, "Limits.RequestRate": {10},
		"RateLimits":          {[]config.RateLimit{{Principal: "*", RequestRate: new(10)}}},
		"LogLevel":            {"warn"},
		"Retain.TrustClock":   {true}, // it matters only in idleWeek
		"Raft.KeepSlowLeader": {true},
	}
)

const smallCluster = 256 << 10

func (c choices) fields() []string { return slices.Sorted(maps.Keys(c)) }

func TestEverySettingHasChoices(t *testing.T) {
	const remedy = "a setting needs values in settings_test.go, and a rule if it deletes or keeps anything: see DESIGN.md"
	assert.ElementsMatch(t, settingsOf(record.TopicConfig{}), topicChoices.fields(), remedy)
	assert.ElementsMatch(t, settingsOf(config.Topic{}), append(blockChoices.fields(), "Name"), remedy)
	assert.ElementsMatch(t, settingsOf(record.QueueConfig{}), queueChoices.fields(), remedy)
	assert.ElementsMatch(t, settingsOf(config.Node{}), slices.Concat(retainChoices.fields(), otherChoices.fields(), []string{"Declared"}), remedy)
}

// settingsOf returns the paths of a configuration's fields. Of a node, it returns those of retain and those that a reload changes.
func settingsOf(c any) (paths []string) {
	_, isNode := c.(config.Node)
	var walk func(prefix string, typ reflect.Type)
	walk = func(prefix string, typ reflect.Type) {
		for f := range typ.Fields() {
			switch {
			case !f.IsExported():
			case f.Type.Kind() == reflect.Struct:
				walk(prefix+f.Name+".", f.Type)
			case !isNode || prefix == "Retain." || f.Tag.Get("reload") == "yes":
				paths = append(paths, prefix+f.Name)
			}
		}
	}
	walk("", reflect.TypeOf(c))
	return paths
}

func fieldOf(c any, path string) reflect.Value {
	v := reflect.Indirect(reflect.ValueOf(c))
	for name := range strings.SplitSeq(path, ".") {
		v = v.FieldByName(name)
	}
	return v
}

// differences returns the paths of the settings in which two configurations differ.
func differences(a, b any) []string {
	return filter(settingsOf(a), func(path string) bool {
		return !reflect.DeepEqual(fieldOf(a, path).Interface(), fieldOf(b, path).Interface())
	})
}

// change has new values for some fields of a configuration.
type change map[string]any

// draw returns a change of up to n fields.
func (w *world) draw(from choices, n int) change {
	c := change{}
	for range 1 + w.rand.IntN(n) {
		field := pick(w, from.fields()...)
		c[field] = pick(w, from[field]...)
	}
	return c
}

func changed[T any](config T, c change) T {
	for path, value := range c {
		field := fieldOf(&config, path)
		field.Set(reflect.ValueOf(value).Convert(field.Type()))
	}
	return config
}

// ifSet returns nil unless the change sets the field.
func ifSet[T any](c change, field string, value T) *T {
	if c[field] == nil {
		return nil
	}
	return &value
}

func (c change) topicSettings() client.TopicSettings {
	v := changed(record.TopicConfig{}, c)
	return client.TopicSettings{
		RetainAge:      ifSet(c, "RetainAge", v.RetainAge),
		RetainSize:     ifSet(c, "RetainSize", uint64(v.RetainSize)),
		KeepUnfinished: ifSet(c, "KeepUnfinished", v.KeepUnfinished),
		Keys:           ifSet(c, "Keys", logv1.KeyMode(v.Keys)),
		TombstoneAge:   ifSet(c, "TombstoneAge", v.TombstoneAge),
		AppendOnly:     ifSet(c, "AppendOnly", v.AppendOnly),
		Partitions:     ifSet(c, "Partitions", max(v.Partitions, 1)),
		CompactionLag:  ifSet(c, "CompactionLag", v.CompactionLag),
		Compression:    ifSet(c, "Compression", logv1.Compression(v.Compression)),
	}
}

func (c change) queueSettings() *logv1.QueueSettings {
	v := changed(record.QueueConfig{}, c)
	return &logv1.QueueSettings{
		LeaseMs:      ifSet(c, "Lease", uint32(v.Lease.Milliseconds())),
		MaxAttempts:  ifSet(c, "MaxAttempts", uint32(v.MaxAttempts)),
		MaxInFlight:  ifSet(c, "MaxOpen", v.MaxOpen),
		ByKey:        ifSet(c, "ByKey", v.ByKey),
		Paused:       ifSet(c, "Paused", v.Paused),
		BackoffMs:    ifSet(c, "Backoff", uint64(v.Backoff.Milliseconds())),
		MaxBackoffMs: ifSet(c, "MaxBackoff", uint64(v.MaxBackoff.Milliseconds())),
		MaxBlocked:   ifSet(c, "MaxBlocked", v.MaxBlocked),
		DeadAgeMs:    ifSet(c, "DeadAge", uint64(v.DeadAge.Milliseconds())),
		RateLimit:    ifSet(c, "RateLimit", v.RateLimit),
		RatePeriodMs: ifSet(c, "RatePeriod", uint64(v.RatePeriod.Milliseconds())),
		Cron:         ifSet(c, "Cron", v.Cron),
		CronZone:     ifSet(c, "CronZone", v.CronZone),
		Unique:       ifSet(c, "Unique", v.Unique),
		SkipOverlap:  ifSet(c, "SkipOverlap", v.SkipOverlap),
		RateBurst:    ifSet(c, "RateBurst", v.RateBurst),
	}
}

// withDefaults fills in the defaults that the help of logd queue create gives.
func withDefaults(c record.QueueConfig) record.QueueConfig {
	c.Lease = cmp.Or(c.Lease, 30*time.Second)
	c.MaxAttempts = cmp.Or(c.MaxAttempts, 5)
	c.MaxOpen = cmp.Or(c.MaxOpen, 500)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, time.Hour)
	c.MaxBlocked = cmp.Or(c.MaxBlocked, 250_000)
	c.DeadAge = cmp.Or(c.DeadAge, 30*24*time.Hour)
	c.RatePeriod = cmp.Or(c.RatePeriod, time.Second)
	return c
}
