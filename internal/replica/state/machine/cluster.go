package machine

import (
	"bufio"
	"cmp"
	"errors"
	"io"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/table"
)

// ReadCluster returns the Cluster of the machine that Read would return, without loading its tables.
func ReadCluster(r io.Reader) (string, error) {
	state := bufio.NewReader(r)
	if format, err := state.Peek(1); err != nil || format[0] < entry.FormatTables || format[0] > entry.NewestFormat {
		m, err := Read(state)
		if err != nil {
			return "", err
		}
		return m.Cluster, nil
	}
	_, _ = state.Discard(1)
	var cluster string
	errFound := errors.New("found")
	err := table.Read(state, func(_ uint8, head []byte) error {
		f := &entry.Fields{Rest: head}
		f.U64() // the fingerprint
		cluster = f.Name()
		switch {
		case f.Short:
			return ErrMalformed
		case cluster == "":
			return errFound
		}
		return cmp.Or(identity.CheckCluster(cluster), errFound)
	})
	if !errors.Is(err, errFound) {
		return "", cmp.Or(err, ErrMalformed)
	}
	return cluster, nil
}
