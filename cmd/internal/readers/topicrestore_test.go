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
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The restores run before the purge, so the bucket's packs still have all values.
func TestARestoredTopicReadsLikeAnImport(t *testing.T) {
	testutil.Heavy(t)
	t.Parallel()
	tb := loadTable(t)
	s := startSite(t, inPack)
	s.subjects = slices.DeleteFunc(s.subjects, func(sub *subject) bool { return sub.partitions == 1 || !tb.says(sub.name, beforePurge) })
	for _, sub := range s.subjects {
		s.create(sub)
	}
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
		"backup": func() (topicrestore.Source, error) {
			x, err := export.NewReader(bytes.NewReader(file.Bytes()))
			return topicrestore.Source{Backup: x}, err
		},
	} {
		r := &round{site: s, table: tb, moment: beforePurge, copies: copies{clusters: map[origin]*copyCluster{imported: s.restoreTopics(source)}}}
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

// restoreTopics restores the topics of all subjects into a new cluster, several at once.
func (s *site) restoreTopics(source func() (topicrestore.Source, error)) *copyCluster {
	target := s.startCopy(nil)
	f := target.Files(tlsconf.RoleAdmin)
	var restores errgroup.Group
	restores.SetLimit(6)
	for _, sub := range s.subjects {
		o := topicrestore.Options{Topic: sub.topic, WorkDir: s.t.TempDir(), Approve: func(*topicrestore.Plan) error { return nil }}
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
	return target
}
