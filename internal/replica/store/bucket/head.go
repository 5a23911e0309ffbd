package bucket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
)

const (
	headFormat = 1
	maxPoints  = 32
)

// Head is the only object that is ever replaced. It is JSON, so that a person can read it after a disaster.
type Head struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"` // for messages: a cloned disk has the same uuid
	Token   string `json:"token"`   // its writer has committed it before (B3)
	// Points has the restore point last. The earlier ones tell since when objects are obsolete.
	Points   []Point `json:"points"`
	Checksum uint32  `json:"checksum"` // CRC-32 of the compact JSON with 0 here

	Version string `json:"-"` // "": the object does not exist
}

// Point is a restore point: the state after one entry, and runs that hold all its records.
type Point struct {
	Term      uint64    `json:"term"`
	Index     uint64    `json:"index"`
	Time      time.Time `json:"time"`      // it has all that was acknowledged before
	Published time.Time `json:"published"` // when it entered the head
	Purged    uint64    `json:"purged"`    // as in its manifest
	Manifest  Blob      `json:"manifest"`
	State     Blob      `json:"state,omitempty"` // for machine.Read; only the last point has it
}

// ReadHead returns the head, which is zero if there is none.
func ReadHead(ctx context.Context, s Store) (Head, error) {
	data, version, err := s.Load(ctx, HeadName)
	if errors.Is(err, ErrNotFound) {
		return Head{}, nil
	} else if err != nil {
		return Head{}, err
	}
	h, err := parseHead(data)
	if err != nil {
		return Head{}, fmt.Errorf("%s/%s: %w", s.URL(), HeadName, err)
	}
	h.Version = version
	return h, nil
}

func parseHead(data []byte) (h Head, _ error) {
	err := json.Unmarshal(data, &h)
	isBadPart := func(p Part) bool { return p.Size <= 0 || p.Size > partBytes }
	switch {
	case h.Format > headFormat:
		// A newer head may fail this version's checksum. It must not count as corrupt, or a restore would replace it.
		return h, fmt.Errorf("it has format %d, and this version reads up to %d; upgrade logd", h.Format, headFormat)
	case err != nil, h.Token == "", h.Checksum != h.checksum(),
		slices.ContainsFunc(h.Points, func(p Point) bool { return slices.ContainsFunc(slices.Concat(p.Manifest, p.State), isBadPart) }):
		return h, fmt.Errorf("%w; logd restore works without it. If its cluster still runs on its newest disks, keep a copy of this object, "+
			"delete it, and the leader writes another", ErrCorrupt)
	}
	return h, nil
}

func (h Head) checksum() uint32 {
	h.Checksum = 0
	data, _ := json.Marshal(h) // Write reports a time that JSON cannot hold
	return crc32.ChecksumIEEE(data)
}

// Write replaces the head, unless it has changed since h was read.
func (h Head) Write(ctx context.Context, s Store) error {
	h.Format = headFormat
	h.Checksum = h.checksum()
	data, err := json.MarshalIndent(h, "", " ")
	if err != nil {
		return err
	}
	return s.Replace(ctx, HeadName, append(data, '\n'), h.Version)
}

// With returns the head with a new restore point. It forgets the points up to the index swept.
func (h Head) With(p Point, swept uint64) Head {
	older := slices.DeleteFunc(slices.Clone(h.Points), func(p Point) bool { return p.Index <= swept })
	for i := range older {
		older[i].State = nil
		if older[i].Published.After(p.Published) { // a clock was ahead
			older[i].Published = p.Published
		}
	}
	if len(older) >= maxPoints { // forgetting one delays deletions until its successor is old enough, so close the smallest gap
		gap := func(i int) time.Duration { return older[i+1].Published.Sub(older[i-1].Published) }
		least := 1
		for i := 2; i < len(older)-1; i++ {
			if gap(i) < gap(least) {
				least = i
			}
		}
		older = slices.Delete(older, least, least+1)
	}
	h.Points = append(slices.Clip(older), p)
	return h
}

// The manifest of a point is a stream of package table.
const (
	sectionHead = 1
	sectionRuns = 2
)

// Upload stores the point's manifest and state. Its term and index must be set.
func (p *Point) Upload(ctx context.Context, s Store, m *manifest.Manifest, writeState func(io.Writer) error) (err error) {
	prefix := fmt.Sprintf("%s%d-%d-", PointsDir, p.Term, p.Index)
	p.Manifest, err = writeBlob(ctx, s, prefix+"manifest", func(w io.Writer) error {
		return table.Write(w, []table.Section{
			{Number: sectionHead, Rows: func(each func([]byte) error) error { return each(row.Append(nil, &m.Head, (*manifest.Head).Fields)) }},
			{Number: sectionRuns, Rows: func(each func([]byte) error) (err error) {
				for i := 0; i < len(m.Runs) && err == nil; i++ {
					err = each(row.Append(nil, &m.Runs[i], (*manifest.Run).Fields))
				}
				return err
			}},
		})
	})
	p.Purged = m.Purged
	if err == nil {
		p.State, err = writeBlob(ctx, s, prefix+"state", writeState)
	}
	return err
}

// ReadManifest returns the point's manifest, without its erasures. Those are in the state.
func (p *Point) ReadManifest(ctx context.Context, s Store) (m manifest.Manifest, _ error) {
	err := p.Manifest.Read(ctx, s, func(r io.Reader) error {
		return table.Read(r, func(section uint8, b []byte) error {
			if section == sectionHead {
				return row.Read(b, &m.Head, (*manifest.Head).Fields)
			}
			m.Runs = append(m.Runs, manifest.Run{})
			return row.Read(b, &m.Runs[len(m.Runs)-1], (*manifest.Run).Fields)
		})
	})
	return m, err
}

// PointOf returns the term and the index of the point to which an object belongs.
func PointOf(name string) (_ manifest.Number, ok bool) {
	var n manifest.Number
	_, err := fmt.Sscanf(name, PointsDir+"%d-%d-", &n.Term, &n.Counter)
	return n, err == nil
}
