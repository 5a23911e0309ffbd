package e2e_test

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// Each of these archives has one state as a cluster of three nodes, a backup and a bucket. Its README.md describes the data.
const (
	format3Nulls = releasedData + "/nulls/format-3.tar.gz"
	format4Nulls = releasedData + "/nulls/format-4.tar.gz"
)

// storedNullKeys has the values of the keys that exist in each topic of those archives. "" stands for a null value.
var storedNullKeys = map[string]string{"plain": "value", "only-null": "", "then-null": "", "revived": "again", "null-again": "", "last": ""}

// Up to format 4, a null value in a topic with keys = newest is a value. From format 5 on, it deletes its key. No
// migration may apply that rule to the stored records.
func TestReleasedNullValues(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	oneNode := func(o *harness.Options) { o.Nodes = 1 }
	importBackup := func(t *testing.T, backup string) *world {
		w := prepare(t, nil, oneNode)
		w.logd("inspect", "import", "-no-gap", "-i", backup, "-name", w.Nodes[0].Name, w.Nodes[0].DataDir)
		w.up()
		return w
	}
	for _, archive := range []string{format3Nulls, format4Nulls} {
		t.Run(filepath.Base(archive)+"/cluster", func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, withLongHeartbeat) // a failover would fail a command
			w.installDataDirs(filepath.Join(extract(t, archive), "d"))
			w.up()
			w.requireNullKeys()
			backup := filepath.Join(t.TempDir(), sampleBackup)
			w.admin(bin, "backup", "-o", backup)
			w.requireNullsOutlastCompaction()

			w.stopAll()
			w.up()
			w.requireFormat(newestFormat, w.Nodes...)
			w.requireNullsOutlastCompaction()
			w.requireNewNullsDelete()

			importBackup(t, backup).requireNullsOutlastCompaction()
		})
		t.Run(filepath.Base(archive)+"/backup", func(t *testing.T) {
			t.Parallel()
			w := importBackup(t, filepath.Join(extract(t, archive), sampleBackup))
			w.requireNullsOutlastCompaction()
			w.requireNewNullsDelete()
		})
		t.Run(filepath.Base(archive)+"/bucket", func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, oneNode)
			w.restoreFrom(filepath.Join(extract(t, archive), sampleBucket))
			w.up()
			w.requireNullsOutlastCompaction()
			w.requireNewNullsDelete()
		})
	}
}

// nullTopics returns the topics that have storedNullKeys, by name.
func (w *world) nullTopics() map[string]*client.Topic {
	topics := map[string]*client.Topic{}
	c := w.clientOf(w.proxy)
	list, err := c.Topics(w.ctx, "")
	require.NoError(w.t, err)
	for _, t := range list {
		if t.GetKeys() == client.KeysNewest {
			topics[t.GetName()] = c.Topic(t.GetName())
		}
	}
	require.GreaterOrEqual(w.t, len(topics), 4)
	return topics
}

// requireNullKeys requires that lookups, conditions and readers find each stored key, and that the deleted one stays deleted.
func (w *world) requireNullKeys() {
	for name, topic := range w.nullTopics() {
		read := map[string]string{}
		for line := range bytes.Lines(w.logdJSON("consume", "-address", w.proxy.Addr, "-topic", name, "-from", "earliest")) {
			var r struct {
				Key, Value struct{ Text string }
				Tombstone  bool
			}
			require.NoError(w.t, json.Unmarshal(line, &r))
			read[r.Key.Text] = r.Value.Text
			if r.Tombstone {
				delete(read, r.Key.Text)
			}
		}
		require.Equal(w.t, storedNullKeys, read, name)

		for key, want := range storedNullKeys {
			got, err := topic.Key(key).Get(w.ctx)
			require.NoError(w.t, err, "%s in %s", key, name)
			require.Equal(w.t, want, string(got.GetValue()), "%s in %s", key, name)
			require.Equal(w.t, want == "", got.GetNullValue(), "%s in %s", key, name)
			_, err = topic.Key(key).IfAbsent().Append(w.ctx, "", &logv1.Record{Value: []byte("lost update")})
			require.Equal(w.t, apierr.ReasonConflict, apierr.ReasonOf(err), "%s in %s: %v", key, name, err)
		}
		_, err := topic.Key("deleted").Get(w.ctx)
		require.Equal(w.t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err), "%s: %v", name, err)
	}
}

// requireNullsOutlastCompaction is requireNullKeys before and after logd topic compact.
func (w *world) requireNullsOutlastCompaction() {
	w.requireNullKeys()
	for name := range w.nullTopics() {
		w.admin(bin, "topic", "compact", name)
	}
	w.requireNullKeys()
}

// requireNewNullsDelete requires that a null value deletes its key if it is written after the migration.
func (w *world) requireNewNullsDelete() {
	for name, topic := range w.nullTopics() {
		_, err := topic.Produce(w.ctx, &logv1.Record{Key: []byte("then-null"), NullValue: true})
		require.NoError(w.t, err)
		_, err = topic.Key("then-null").Get(w.ctx)
		require.Equal(w.t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err), "%s: %v", name, err)
	}
}
