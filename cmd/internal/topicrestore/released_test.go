package topicrestore

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
)

// readSample returns the backup file and the bucket in a release's archive.
func readSample(t *testing.T, archive string) (backupFile string, store *buckettest.Memory) {
	f, err := os.Open("../../../test/promises/released/data/" + archive + ".tar.gz")
	require.NoError(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	require.NoError(t, err)
	backupFile = filepath.Join(t.TempDir(), "backup.logd")
	store = buckettest.New("s3://samples/" + archive)
	for files := tar.NewReader(unzipped); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return backupFile, store
		}
		require.NoError(t, err)
		content, err := io.ReadAll(files)
		require.NoError(t, err)
		if name, isObject := strings.CutPrefix(header.Name, "bucket/"); isObject && header.Typeflag == tar.TypeReg {
			store.Set(name, content)
		} else if header.Name == "backup.logd" {
			require.NoError(t, os.WriteFile(backupFile, content, 0o600))
		}
	}
}

// No node serves the formats of most samples, so the import must bring the private node to one that is served.
func TestATopicReturnsFromTheBackupAndTheBucketOfEachRelease(t *testing.T) {
	t.Parallel()
	for archive, topic := range map[string]string{
		"cluster/format-2": "jobs",
		"packs/v0.3.0":     "early.jobs",
		"packs/v0.4.0":     "early.jobs",
		"packs/v0.5.0":     "early.jobs",
		"packs/v0.6.0":     "early.jobs",
	} {
		t.Run(archive, func(t *testing.T) {
			t.Parallel()
			file, store := readSample(t, archive)
			want := contentsOf(t, file, topic)
			require.NotEmpty(t, want.Records)
			s := startSite(t, 1, nil)
			s.mustRestore(file, Options{Topic: topic})
			got := s.contents(topic)
			require.Equal(t, want.Records, got.Records)
			require.Len(t, got.Consumers, len(want.Consumers))

			if len(store.Objects()) == 0 { // the release had no buckets
				return
			}
			s = startSite(t, 1, nil)
			o := Options{Topic: topic, Source: Source{Bucket: store}, WorkDir: t.TempDir(), Approve: func(*Plan) error { return nil }}
			_, err := Run(s.ctx, cli.Env{}, s.connect(), o)
			require.NoError(t, err)
			got = s.contents(topic)
			require.Equal(t, want.Records, got.Records)
			require.Len(t, got.Consumers, len(want.Consumers))
		})
	}
}
