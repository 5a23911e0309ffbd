package slowness

import "time"

// Cause says what makes a leader slow. Its values are those of a metric's label.
type Cause string

// The causes. A leader that has both counts as starved, since waiting for a CPU also lengthens its syncs.
const (
	Starved  Cause = "cpu"
	SlowDisk Cause = "disk"
)

const (
	// minLate and minSync are the delays below which a leader is never slow. Smaller ones are common on busy machines,
	// and cost clients too little to justify a pause.
	minLate = 20 * time.Millisecond
	minSync = 10 * time.Millisecond
	// factor is how many times slower than a follower a leader must be.
	factor = 5
	// maxCPULimit caps the follower's limit in isStarved, so a leader that gets half a core is never starved. That
	// covers most limits that a process cannot see, such as those of a hypervisor.
	maxCPULimit = 2000
	// wakesPerSync is how often a sync may have to wait for a CPU: after each of its two writes, and after the sync itself.
	wakesPerSync = 3
	// pageBytes is the least that a sync writes, however small its entries are.
	pageBytes = 4 << 10
)

// isStarved reports whether the leader lacks CPU time that the follower would have.
//
// A leader also waits for a CPU when its own work uses up its cores or its quota, and so would any successor. It counts
// as starved only if it gets less than a quarter of what the follower may use. If all nodes have a quota of 0.4
// cores, a leader that uses 0.4 is busy, and one that waits although it uses 0.05 is starved.
func isStarved(leader, follower Speed) bool {
	isBusy := leader.CPU.Limit == 0 || 4*leader.CPU.Used >= min(follower.CPU.Limit, maxCPULimit)
	isFarLater := leader.Late >= max(minLate, factor*follower.Late)
	return !isBusy && isFarLater && isBetterOverall(leader, follower)
}

// hasSlowDisk reports whether the leader's disk is far slower than the follower's.
//
// A sync's time includes the waits for a CPU around it, which say nothing about the disk. So the waits that the meter
// saw are subtracted, and a leader that uses half of its CPU limit is not judged at all.
func hasSlowDisk(leader, follower Speed) bool {
	isBusy := leader.CPU.Limit > 0 && 2*leader.CPU.Used >= leader.CPU.Limit
	if isBusy || follower.Sync == 0 {
		return false
	}
	onDisk := leader.Sync - wakesPerSync*leader.Late
	return onDisk >= max(minSync, factor*syncAsLeader(leader, follower)) && isBetterOverall(leader, follower)
}

// isBetterOverall reports whether the follower is not starved itself, and would at least halve the leader's delay. Without
// it, a leader could trade its lack of CPU for the follower's slow disk, or the reverse.
func isBetterOverall(leader, follower Speed) bool {
	return follower.Late < minLate && 2*delayAsLeader(leader, follower) <= leader.Late+leader.Sync
}

// delayAsLeader returns the time that the follower would add to a write if it led.
func delayAsLeader(leader, follower Speed) time.Duration {
	return follower.Late + syncAsLeader(leader, follower)
}

// syncAsLeader returns how long the follower would at worst take for a sync of the leader's size. A follower that
// syncs 1 MiB in 5 ms may need 20 ms for the leader's 4 MiB.
func syncAsLeader(leader, follower Speed) time.Duration {
	ratio := float64(leader.SyncBytes+pageBytes) / float64(follower.SyncBytes+pageBytes)
	return time.Duration(float64(follower.Sync) * max(ratio, 1))
}
