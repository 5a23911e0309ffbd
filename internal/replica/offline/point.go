package offline

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
)

func (b *listedBucket) thaw(p *bucket.Point) (m *machine.Machine, _ error) {
	packs, err := p.ReadManifest(b.ctx, b)
	if err == nil {
		err = p.State.Read(b.ctx, b, func(r io.Reader) (err error) {
			m, err = machine.Thaw(r, &packs)
			return err
		})
	}
	return m, err
}

// pointParts returns the names of the objects of each restore point, by its term and index.
func (b *listedBucket) pointParts() map[manifest.Number][]string {
	parts := map[manifest.Number][]string{}
	for name := range b.sizes {
		if n, ok := bucket.PointOf(name); ok {
			parts[n] = append(parts[n], name)
		}
	}
	return parts
}

// searchPoint returns the newest restore point whose parts are complete, for a bucket whose head leads to none. Only the head had
// its time, so it returns that of the point before, which may be zero.
func (b *listedBucket) searchPoint() (_ *machine.Machine, after time.Time, _ error) {
	parts := b.pointParts()
	for _, n := range slices.Backward(slices.SortedFunc(maps.Keys(parts), manifest.Number.Compare)) {
		loaded := loadedParts{Store: b, data: map[string][]byte{}}
		p, err := loaded.load(b, parts[n])
		if err != nil {
			return nil, after, err
		}
		if m, err := (&listedBucket{Store: loaded, ctx: b.ctx}).thaw(&p); err == nil {
			if at := m.Manifest().Bucket.PointAt; at != 0 {
				after = time.Unix(0, at).UTC()
			}
			return m, after, nil
		}
	}
	return nil, after, fmt.Errorf("%s has no complete restore point. Check the url, with its prefix, and the endpoint", b.URL())
}

// loadedParts serves a point from memory, so that no outage can pass for an incomplete point.
type loadedParts struct {
	bucket.Store
	data map[string][]byte
}

func (l loadedParts) Get(_ context.Context, name string, _, _ int64) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(l.data[name])), nil
}

// load returns a point with the parts that have the hash in their name.
func (l loadedParts) load(b *listedBucket, names []string) (p bucket.Point, _ error) {
	slices.SortFunc(names, func(x, y string) int { return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y)) }) // by their numbers
	for _, name := range names {
		if b.sizes[name] == 0 {
			continue
		}
		body, err := b.Get(b.ctx, name, 0, b.sizes[name])
		if err == nil {
			l.data[name], err = io.ReadAll(body)
			err = errors.Join(err, body.Close())
		}
		// An outage must not pass for a missing part, or the restore would choose an older point.
		if err != nil && !bucket.IsBad(err) {
			return p, err
		}
		sum := sha256.Sum256(l.data[name])
		switch part := (bucket.Part{Name: name, Size: b.sizes[name], SHA256: hex.EncodeToString(sum[:])}); {
		case !strings.HasSuffix(name, part.SHA256[:32]):
		case strings.Contains(name, "-manifest-"):
			p.Manifest = append(p.Manifest, part)
		default:
			p.State = append(p.State, part)
		}
	}
	return p, nil
}
