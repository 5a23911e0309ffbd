package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/logd-io/logd/test/harness"
)

func packDir(n *harness.Node) string { return filepath.Join(n.DataDir, "raft", "packs") }

// packNames returns the files with that ending that any node has among its packs.
func (s *soak) packNames(ext string) (names []string) {
	for _, n := range s.cluster.Nodes {
		own, _ := fs.Glob(os.DirFS(packDir(n)), "*"+ext) // the pattern is valid
		names = append(names, own...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// comparePack returns nil if a file is equal on all nodes, or gone from all.
func (s *soak) comparePack(name string) error {
	var first []byte
	for i, n := range s.cluster.Nodes {
		data, err := os.ReadFile(filepath.Join(packDir(n), name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if i > 0 && !bytes.Equal(first, data) {
			return fmt.Errorf("%s differs between %s (%d bytes) and %s (%d bytes)", name, s.cluster.Nodes[0].Name, len(first), n.Name, len(data))
		}
		first = data
	}
	return nil
}

// searchFiles fails if any file of a node holds an erased, trimmed or deleted record.
func (s *soak) searchFiles(context.Context) error {
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		return err
	}
	defer decoder.Close()
	for _, n := range s.cluster.Nodes {
		err := filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			} else if err != nil {
				return err
			}
			if filepath.Ext(path) == ".pack" {
				data, err = decoder.DecodeAll(data, nil)
				if err != nil {
					return fmt.Errorf("%s: %w", path, err)
				}
				s.counts["records searched in packs"] += bytes.Count(data, []byte(marker))
			}
			return s.search(path, data)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) search(path string, data []byte) error {
	for _, value := range bytes.Split(data, []byte(marker))[1:] {
		var name string
		var offset, seed uint64
		_, _ = fmt.Fscan(bytes.NewReader(value), &name, &offset, &seed) // a torn value lacks the seed
		if t := s.topics[name]; t != nil && seed == t.seed && t.isRemoved(offset) {
			return harness.Permanent(fmt.Errorf("%s still holds record %d of %s", path, offset, name))
		}
	}
	return nil
}
