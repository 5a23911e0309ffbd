package commitlog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
)

// A misdirected write puts index records with valid checksums into the wrong place. A read then returns the right
// batches or reports the corruption, whether the write happens before or after Open.
func TestMisplacedIndexRecordsNeverCauseAWrongRead(t *testing.T) {
	suite.Join(t, "heavy")
	const recordBytes = 104
	mem := memfs.New()
	intact := newMixedLog(t, smallOptions(mem), 40)
	files := intact.files(".off")
	for name, beforeOpen := range map[string]bool{"before Open": true, "after Open": false} {
		t.Run(name, func(t *testing.T) {
			refused := 0
			for _, file := range files[2:6] {
				old := readFile(t, mem, file)
				for _, source := range []string{files[2], file, files[len(files)-2]} {
					stray := readFile(t, mem, source)[recordBytes : 3*recordBytes]
					for byteOffset := recordBytes; byteOffset+len(stray) <= len(old); byteOffset += recordBytes {
						fs := mem.Kill()
						var l *topicLog
						if !beforeOpen {
							l = intact.openOn(unmapped(fs))
						}
						for i := range stray {
							require.NoError(t, fs.Corrupt(file, int64(byteOffset+i), old[byteOffset+i]^stray[i]))
						}
						if beforeOpen {
							l = intact.openOn(unmapped(fs))
						}
						refused += readEveryOffset(t, l.Log)
						l.repairAll()
						require.Zero(t, readEveryOffset(t, l.Log))
					}
				}
			}
			require.NotZero(t, refused)
		})
	}
}

// readEveryOffset checks that each read begins at its offset and has no gap. It returns how many reads report corruption.
func readEveryOffset(t *testing.T, l *commitlog.Log) (refused int) {
	for off := range l.Visible() {
		got, err := l.Read(off, 1<<20)
		if err != nil {
			require.ErrorAs(t, err, new(*commitlog.CorruptError))
			require.NotEmpty(t, l.DamagedOffsets(), "a repair needs to know the file")
			refused++
			continue
		}
		next := got[0].FirstOffset
		require.LessOrEqual(t, next, off)
		require.Greater(t, next+uint64(got[0].Count), off)
		for _, b := range got {
			require.Equal(t, next, b.FirstOffset)
			next += uint64(b.Count)
		}
	}
	return refused
}
