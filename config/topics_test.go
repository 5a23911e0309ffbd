package config_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestTopicsFromSeveralSources(t *testing.T) {
	dir := t.TempDir()
	plain, err := config.LoadNode(config.From{Paths: []string{write(t, dir, "a.hcl", minimal)}})
	require.NoError(t, err)
	write(t, dir, "b.hcl", "topics { max = 5 }\ntopic \"eu.orders\" { retain_age = \"1h\" }\ntopic \"audit\" {}\n")
	write(t, dir, "c.json", `{"topic": {"eu.orders": {"retain_age": "1w"}}}`)
	c, err := config.LoadNode(config.From{Paths: []string{dir}, Environ: []string{"LOGD_TOPICS_CREATE=false", "LOGD_TOPICS_METRICS=audit, default"}})
	require.NoError(t, err)
	require.Equal(t, config.Topics{Max: 5, CreationsPerMinute: 60_000, Metrics: []string{"audit", "default"}}, c.Topics)
	require.Equal(t, []config.Topic{{Name: "eu.orders", RetainAge: 168 * time.Hour}, {Name: "audit"}}, c.Declared)

	live, restart := plain.Changed(c)
	require.Equal(t, []string{"topic", "topics.create", "topics.max", "topics.metrics"}, live)
	require.Empty(t, restart)
}

func TestMistakesInTopics(t *testing.T) {
	many := ""
	for i := range 51 {
		many += fmt.Sprintf(`"t%d",`, i)
	}
	for text, want := range map[string]string{
		`queues { max_jobs = 0 }`:              "queues.max_jobs: 0 is out of range",
		`queues { max = 0 }`:                   "queues.max: 0 is out of range",
		`cursors { max_per_principal = -1 }`:   "cursors.max_per_principal: -1 is out of range",
		`request_ids { max = 5000000000 }`:     "request_ids.max: 5000000000 is out of range",
		`request_ids { age = "5s" }`:           "request_ids.age: 5s is out of range",
		`topics { max = 0 }`:                   "topics.max: 0 is out of range",
		`topics { creations_per_minute = 0 }`:  "topics.creations_per_minute: 0 is out of range",
		`topics { metrics = ["orders*"] }`:     `topics.metrics: "orders*" contains '*'`,
		`topics { metrics = ["a", "b", "a"] }`: `"a" is listed twice`,
		`topics { protect = ["orders:1"] }`:    `topics.protect: "orders:1" matches no topic`,
		`topics { protect = ["a, b"] }`:        `topics.protect: "a, b" matches no topic`,
		`topics { metrics = [` + many + `] }`:  "51 names: at most 50",
		`topic "a:1" {}`:                       `name the block "a"`,
		`topic "a" { partitions = 1001 }`:      "topic.a.partitions: 1001 is out of range",
		`topic "a" { compression = "lz4" }`:    `topic.a.compression: "lz4": write "zstd" or "none"`,
		`topic "a.dead" { partitions = 2 }`:    "cannot have several",
		`topic "a/b" {}`:                       `topic.a/b: "a/b" contains '/'`,
		`topic "orders " {}`:                   `"orders " contains ' '`,
		`topic "" {}`:                          "the name is empty",
		`topic "a" { retain_age = "7s" }`:      "topic.a.retain_age: 7s is out of range",
		`topic "a" { retain_size = "50" }`:     "topic.a.retain_size: 50B is too little",
		`topic "a" { keep_unfinished = true }`: "needs a retain_size",
		`topic "a" { keys = "compact" }`:       `topic.a.keys: "compact": write "history"`,
		`topic "a" { keys = "none" }`:          "or leave it out",
		`topic "a" { tombstone_age = "1ms" }`:  "topic.a.tombstone_age: 1ms is out of range",
		`topic "a" { retain_age = 7 }`:         "7 is not a duration",
		"topic \"a\" {}\ntopic \"a\" {}":       "There is a topic a block in this file already",

		"topics { max = 1 }\ntopic \"a\" {}\ntopic \"b\" {}": "1 is too few for the 2 topic blocks",
	} {
		_, err := config.LoadNode(config.From{Paths: []string{write(t, t.TempDir(), "n.hcl", minimal+text+"\n")}})
		require.Len(t, problems(t, err), 1, text)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "n.hcl:1", "the message names the line")
	}

	p := validProxy()
	p.Listener.Topic = "orders"
	require.NoError(t, p.Validate())
	p.Listener.Topic = "or/ders"
	require.ErrorContains(t, p.Validate(), `listener.topic: "or/ders" contains '/'`)
}

func TestServeReloadsQuotas(t *testing.T) {
	plain, err := config.LoadServe(config.From{})
	require.NoError(t, err)
	file := write(t, t.TempDir(), "s.hcl", "cursors { max = 5 }\nrequest_ids { age = \"2d\" }\n")
	c, err := config.LoadServe(config.From{Paths: []string{file}, Environ: []string{"LOGD_QUEUES_MAX_PER_PRINCIPAL=7"}})
	require.NoError(t, err)
	require.Equal(t, config.Cursors{Max: 5}, c.Node().Cursors)
	require.Equal(t, config.Queues{Max: 20_000, MaxPerPrincipal: 7, MaxJobs: 2_000_000}, c.Node().Queues)
	require.Equal(t, config.RequestIDs{Max: 4_000_000, Age: 48 * time.Hour}, c.Node().RequestIDs)
	live, restart := plain.Changed(c)
	require.Len(t, live, 3)
	require.Empty(t, restart)
}
