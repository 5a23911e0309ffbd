package netlimit

import "syscall"

// Budget is how many connections of each kind a listener may hold.
type Budget struct {
	New  int // connections without a finished handshake
	Kept int // connections with a finished handshake, except those of nodes
}

// defaultFileLimit is used if the system does not report its limit.
const defaultFileLimit = 1024

// FileLimit returns how many file descriptors this process may have open.
func FileLimit() int {
	var r syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r); err != nil {
		return defaultFileLimit
	}
	return int(min(uint64(r.Cur), 1<<20)) //nolint:unconvert // its type differs between systems
}

// ClientBudget returns the budget for the port that clients use: half of the file descriptors for clients with a
// finished handshake, and an eighth for those without. The rest is for gossip, the admin server,
// files, and outgoing connections.
func ClientBudget(files int) Budget {
	return Budget{New: clampLimit(files / 8), Kept: max(files/2, 1)}
}

// SidePortLimit returns the connection limit for a port that clients do not use, such as the gossip port.
// Each of those connections is short.
func SidePortLimit(files int) int { return clampLimit(files / 16) }

func clampLimit(n int) int { return min(max(n, 8), 1024) }
