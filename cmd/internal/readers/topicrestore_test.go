package readers_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/cmd/internal/topicrestore"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The restores run before the purge, so the bucket's packs still have all values.
func TestARestoredTopicReadsLikeAnImport(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	tb := loadTable(t)
	s := startSite(t, inPack)
	s.subjects = slices.DeleteFunc(s.subjects, func(sub *subject) bool { return sub.partitions == 1 || !tb.says(sub.name, beforePurge) })
	s.createAll()
	s.pin()
	s.settle()
	s.endTransactions()
	for _, sub := range s.subjects {
		if sub.change != nil {
			sub.change(s, sub)
		}
	}
	var file bytes.Buffer
	require.NoError(t, writeBackup(s.ctx, s.proxy, "", &file))
	s.awaitRestorePoint()
	store, err := agent.OpenBucket(s.bucket, nil)
	require.NoError(t, err)
	defer store.Close()

	for name, source := range map[string]func() (topicrestore.Source, error){
		"bucket": func() (topicrestore.Source, error) { return topicrestore.Source{Bucket: store}, nil },
		"backup": fromBackup(file.Bytes()),
	} {
		target := s.startCopy(nil)
		s.restoreTopics(target.Cluster, source, 0)
		r := &round{site: s, table: tb, moment: beforePurge, copies: copies{clusters: map[origin]*copyCluster{imported: target}}}
		for _, sub := range s.subjects {
			t.Run(name+"/"+sub.topic, func(t *testing.T) {
				for _, column := range readers {
					if strings.HasPrefix(column.name, "import: ") {
						r.check(column, &query{subject: sub, t: t, topicName: sub.partitionName()}, tb[cellName{sub.name, column.name}].at(r.moment))
					}
				}
			})
		}
	}
}

func fromBackup(file []byte) func() (topicrestore.Source, error) {
	return func() (topicrestore.Source, error) {
		x, err := export.NewReader(bytes.NewReader(file))
		return topicrestore.Source{Backup: x}, err
	}
}

// restoreWithGaps begins the topics of the gaps in another cluster, and restores them into the site. That does not know where
// they have ended, so they jump.
func (s *site) restoreWithGaps() {
	other := s.startCopy(nil)
	origin := &site{t: s.t, ctx: s.ctx, proxy: other.proxy}
	for _, sub := range s.subjects {
		if sub.isGap {
			origin.begin(sub)
			origin.subjects = append(origin.subjects, sub)
		}
	}
	var file bytes.Buffer
	require.NoError(s.t, writeBackup(s.ctx, origin.proxy, "", &file))
	require.NoError(s.t, other.Close())
	origin.restoreTopics(s.Cluster, fromBackup(file.Bytes()), nextOffset)
}

// restoreTopics restores the topics of all subjects into a cluster, several at once.
func (s *site) restoreTopics(target *devcluster.Cluster, source func() (topicrestore.Source, error), jumpTo record.Offset) {
	f := target.Files(tlsconf.RoleAdmin)
	var restores errgroup.Group
	restores.SetLimit(6)
	for _, sub := range s.subjects {
		o := topicrestore.Options{Topic: sub.topic, WorkDir: s.t.TempDir(), JumpTo: jumpTo, Approve: func(*topicrestore.Plan) error { return nil }}
		restores.Go(func() (err error) {
			o.Source, err = source()
			if err != nil {
				return err
			}
			connect := &cli.Connect{Address: target.Nodes()[0].Addr(), Timeout: timeout, Certs: cli.Certs{CACert: f.CA, Cert: f.Cert, Key: f.Key}}
			_, err = topicrestore.Run(s.ctx, cli.Env{}, connect, o)
			return err
		})
	}
	require.NoError(s.t, restores.Wait())
}
