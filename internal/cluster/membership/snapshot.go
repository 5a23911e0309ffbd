package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	// maxSnapshotBytes is the size of Serf's snapshot of some thirty thousand members. Our files
	// are far smaller, but files that Serf wrote are read, too.
	maxSnapshotBytes = 8 << 20
	// maxSnapshotLine is more than an id and an address take.
	maxSnapshotLine = 512
	// maxRemembered is how many members the file keeps.
	maxRemembered = 64
	// snapshotInterval is the shortest time between two writes of the file.
	snapshotInterval = time.Second
)

// seedPrefix begins a seedLine. Serf and older versions read such a line as a member that has gone.
const seedPrefix = "not-alive: retry_join."

// seedLine returns a snapshot line with a checksum of retry_join, by which a proxy notices that the setting has
// changed. The remembered members may then belong to another cluster, and the proxy would serve that cluster if one of
// them responded first. seedLine returns "" for a storage node, which is bound to its cluster.
func seedLine(role Role, retryJoin []string) string {
	if role != RoleProxy {
		return ""
	}
	return fmt.Sprintf("%s%08x\n", seedPrefix, crc32.ChecksumIEEE([]byte(strings.Join(distinct(retryJoin), " "))))
}

// openSnapshot returns the addresses of the members in the file, the newest last. It leaves out ownAddr, which the
// file may list under an old id. moved is true if the file lists this id at another address. Corrupt lines are logged
// and skipped, since the file only holds hints. An error means that the file cannot be written.
//
// seeds is the current seedLine. If it is not empty and the file has a different seedLine, openSnapshot empties the
// file.
func openSnapshot(path, id, ownAddr, seeds string, logger hclog.Logger) (remembered []string, moved bool, err error) {
	if path == "" {
		return nil, false, nil
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, false, fmt.Errorf("gossip snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	text, err := io.ReadAll(io.LimitReader(f, maxSnapshotBytes+1))
	if err == nil && len(text) > maxSnapshotBytes {
		err = fmt.Errorf("the file exceeds the limit of %d bytes", maxSnapshotBytes)
	}
	if err != nil {
		logger.Warn("the gossip snapshot cannot be read; this node empties it and finds members only through retry_join", "file", path, "err", err)
		return nil, false, f.Truncate(0)
	}
	if seeds != "" && bytes.Contains(text, []byte(seedPrefix)) && !bytes.Contains(text, []byte(seeds)) {
		logger.Info("retry_join has changed, so this proxy forgets the members of its gossip snapshot", "file", path)
		return nil, false, f.Truncate(0)
	}
	remembered, bad := readSnapshot(text, ownAddr)
	if bad > 0 {
		logger.Warn("the gossip snapshot is corrupt or truncated; using its readable part",
			"file", path, "lines_left_out", bad, "members", len(remembered))
	}
	self := "alive: " + id + " "
	return remembered, strings.Contains(string(text), self) && !strings.Contains(string(text), self+ownAddr+"\n"), nil
}

// keepSnapshot writes the file whenever members have changed. Serf's own snapshot is not enough:
// Serf buffers it until the next change, which takes hours in a calm cluster, and a node that is
// killed would remember no member.
func (g *Gossip) keepSnapshot(ctx context.Context) {
	if g.snapshot == "" {
		return
	}
	written, lastLogged := "", ""
	write := func() {
		text := g.snapshotText()
		if text == written {
			return
		}
		err := vfs.WriteFileAtomic(vfs.OS{}, g.snapshot, []byte(text))
		switch {
		case err == nil:
			written = text
			lastLogged = ""
		case err.Error() != lastLogged:
			lastLogged = err.Error()
			g.log.Warn("the gossip snapshot cannot be written; the next start will not know the current members", "err", err)
		}
	}
	defer write() // a change during the last pause
	pace := time.NewTimer(0)
	defer pace.Stop()
	for {
		changed := g.Changes()
		write()
		pace.Reset(snapshotInterval)
		if !waitFor(ctx, g, changed) || !waitFor(ctx, g, pace.C) {
			return
		}
	}
}

// snapshotText returns the content of the file: the members that have not left, storage nodes
// first. While no other member is known, it keeps the members that the file had at the start.
func (g *Gossip) snapshotText() string {
	var lines []string
	others := false
	for _, role := range []Role{RoleStorage, RoleProxy} {
		for _, m := range g.Members() {
			if m.Role == role && m.State != Left && len(lines) < maxRemembered {
				lines = append(lines, "alive: "+m.ID+" "+m.GossipAddr+"\n")
				others = others || m.ID != g.id
			}
		}
	}
	if !others {
		// A start without contact would otherwise erase the addresses that the next start needs.
		for i, addr := range g.rememberedAddrs() {
			lines = append(lines, fmt.Sprintf("alive: once.%d %s\n", i, addr))
		}
	}
	return strings.Join(lines, "") + g.seeds
}

// readSnapshot returns the addresses in the lines, except ownAddr, and the number of bad lines.
func readSnapshot(text []byte, ownAddr string) (addrs []string, bad int) {
	type entry struct{ name, addr string }
	var seen []entry
	for line := range bytes.Lines(text) {
		whole := bytes.TrimSuffix(line, []byte("\n"))
		name, addr, ok := parseSnapshotLine(string(whole))
		switch {
		case !ok || len(whole) == len(line):
			// A line without its end may have been cut within the port, and would still parse.
			bad++
		case addr != "" && addr != ownAddr:
			seen = slices.DeleteFunc(seen, func(p entry) bool { return p.name == name || p.addr == addr })
			if len(seen) == maxRemembered {
				seen = slices.Delete(seen, 0, 1)
			}
			seen = append(seen, entry{name, addr})
		}
	}
	for _, p := range seen {
		addrs = append(addrs, p.addr)
	}
	return addrs, bad
}

// parseSnapshotLine parses a line that this package or Serf wrote. It returns a name and an address
// only for a live member.
func parseSnapshotLine(line string) (name, addr string, ok bool) {
	if len(line) > maxSnapshotLine {
		return "", "", false
	}
	kind, rest, _ := strings.Cut(line, " ")
	switch kind {
	case "alive:":
		name, addr, _ = strings.Cut(rest, " ")
		_, err := netip.ParseAddrPort(addr)
		return name, addr, err == nil && isPrintable(name)
	case "not-alive:":
		return "", "", isPrintable(rest)
	case "clock:", "event-clock:", "query-clock:":
		_, err := strconv.ParseUint(rest, 10, 64)
		return "", "", err == nil
	case "leave":
		return "", "", rest == ""
	}
	return "", "", false
}

// isPrintable returns whether s may be a member's id.
func isPrintable(s string) bool {
	return s != "" && syntax.IsVisible(s)
}
