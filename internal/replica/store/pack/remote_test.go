package pack

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil"
)

const latency = 30 * time.Millisecond

// rangeRig has two objects of 16 ranges, with the same data.
type rangeRig struct {
	*ranges
	memory         *buckettest.Memory
	files          []manifest.File
	data           []byte
	requests, peak int // guarded by mu
}

func withRanges(t *testing.T, slots int64, test func(*testing.T, *rangeRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		r := &rangeRig{memory: buckettest.New("s3://b/logd"), data: make([]byte, 16*rangeBytes), files: make([]manifest.File, 2)}
		_, _ = rand.NewChaCha8([32]byte{}).Read(r.data)
		r.files[1].Counter++
		for i := range r.files {
			r.files[i].Size = int64(len(r.data))
			r.memory.Set(ObjectOf(r.files[i]).Name, r.data)
		}
		r.ranges = newRanges(r.memory, slots*rangeBytes)
		defer r.close()
		r.delay(latency)
		test(t, r)
	})
}

func (r *rangeRig) delay(d time.Duration) {
	r.memory.SetFault(func(ctx context.Context, _, _ string, effect func() error) error {
		r.mu.Lock()
		r.requests, r.peak = r.requests+1, max(r.peak, r.inFlight, r.cached.Len())
		r.mu.Unlock()
		return errors.Join(wait.Sleep(ctx, d), effect())
	})
}

func (r *rangeRig) check(file int, at, size int64, mayWait bool) error {
	buf := make([]byte, size)
	if err := r.read(buf, r.files[file], at, mayWait); err != nil || bytes.Equal(buf, r.data[at:at+size]) {
		return err
	}
	return errors.New("wrong bytes")
}

func TestReadersShareRequests(t *testing.T) {
	withRanges(t, 4, func(t *testing.T, r *rangeRig) {
		var wg sync.WaitGroup
		began := time.Now()
		for i := range int64(100) {
			wg.Go(func() { assert.NoError(t, r.check(0, rangeBytes-i, 200, true)) })
		}
		wg.Wait()
		require.Equal(t, 2, r.requests)
		require.Equal(t, latency, time.Since(began))
	})
}

func TestCrowdedReadersStayWithinTheCache(t *testing.T) {
	withRanges(t, 4, func(t *testing.T, r *rangeRig) {
		var wg sync.WaitGroup
		for i := range 30 {
			wg.Go(func() {
				_, err := Await(t.Context(), MaxWait, func() (any, error) { return nil, r.check(i%2, int64(1+i/2)*rangeBytes-5, 10, i%3 == 0) })
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		require.LessOrEqual(t, r.peak, 4)
		require.LessOrEqual(t, r.requests, 3*30)
		require.NoError(t, r.check(0, 1, 6*rangeBytes, true), "a frame may exceed the cache")
	})
}

func TestReadAheadContinuesInTheNextPack(t *testing.T) {
	withRanges(t, 64, func(t *testing.T, r *rangeRig) {
		var waited time.Duration
		for i := range r.files {
			for at := int64(0); at < r.files[i].Size; at += chunkBytes {
				began := time.Now()
				require.NoError(t, r.check(i, at, chunkBytes, true))
				r.readAhead(r.files[i:], at, at+chunkBytes)
				waited += time.Since(began)
				time.Sleep(250 * time.Microsecond) // 250 MiB/s
			}
		}
		require.Less(t, waited, 2*latency, "only at the start")
		require.Equal(t, 32, r.requests)
	})
}

func TestReadsFailFastAfterATimeout(t *testing.T) {
	withRanges(t, 4, func(t *testing.T, r *rangeRig) {
		r.delay(time.Hour)
		began := time.Now()
		for i := range int64(10) {
			require.ErrorContains(t, r.check(0, i*rangeBytes, 1, true), "s3://b/logd has not sent")
		}
		require.Equal(t, rangeTimeout, time.Since(began))
		r.delay(3 * time.Second)
		time.Sleep(rangeTimeout + outageMemory)
		require.NoError(t, r.check(0, 0, 1, true))
	})
}

type cutStore struct{ bucket.Store }

func (s cutStore) Get(ctx context.Context, name string, at, size int64) (io.ReadCloser, error) {
	return s.Store.Get(ctx, name, at, size-1)
}

func TestACutRangeIsRequestedAgain(t *testing.T) {
	withRanges(t, 4, func(t *testing.T, r *rangeRig) {
		r.store = cutStore{r.memory}
		for range 3 {
			require.ErrorContains(t, r.check(0, 0, 1, true), "s3://b/logd: unexpected EOF")
		}
		r.store = r.memory
		time.Sleep(failurePause)
		require.NoError(t, r.check(0, 0, 1, true))
		require.Equal(t, 2, r.requests)
	})
}
