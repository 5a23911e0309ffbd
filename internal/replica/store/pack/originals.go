package pack

import (
	"errors"
	"io/fs"
	"path"
	"strings"
)

// OriginalsPrefix begins the name of a folder in which a salvage keeps a node's original log. It lies beside the replica's directory.
const OriginalsPrefix = "corrupt-"

// KeptOriginals returns the paths of those folders. No purge changes them.
func (s *Store) KeptOriginals() (dirs []string, _ error) {
	home := path.Dir(path.Dir(s.dir))
	names, err := s.fs.List(home)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, name := range names {
		if strings.HasPrefix(name, OriginalsPrefix) {
			dirs = append(dirs, path.Join(home, name))
		}
	}
	return dirs, nil
}
