package cgroup

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// CPULimit returns how many cores the process may use on average, under cgroup v1 or v2. That is the lowest quota of its
// cgroup and of the visible ones above it. It returns 0 if there is no quota, or if it cannot be read.
//
// GOMAXPROCS follows the quota too, but is rounded up, and is at least 2.
func CPULimit() float64 { return cpuLimit(os.DirFS("/")) }

func cpuLimit(root fs.FS) (cores float64) {
	group, isV1 := cpuGroup(read(root, "/proc/self/cgroup"))
	mountPoint, dir := findGroup(read(root, "/proc/self/mountinfo"), group, isV1)
	if mountPoint == "" {
		return 0
	}
	for ; ; dir = path.Dir(dir) {
		if quota := quotaOf(root, path.Join(mountPoint, dir), isV1); quota > 0 && (cores == 0 || quota < cores) {
			cores = quota
		}
		if dir == "/" {
			return cores
		}
	}
}

// cpuGroup returns the cgroup that controls the process's CPU time. The lines of /proc/self/cgroup look like
// "4:cpu,cpuacct:/a/b" in v1 and "0::/a/b" in v2. If a machine has both, v1 owns the controllers that it lists.
func cpuGroup(cgroups string) (group string, isV1 bool) {
	for line := range strings.Lines(cgroups) {
		switch f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(f) < 3:
		case listsCPU(f[1]):
			return f[2], true
		case f[1] == "":
			group = f[2]
		}
	}
	return group, false
}

func listsCPU(controllers string) bool {
	return slices.Contains(strings.Split(controllers, ","), "cpu")
}

// findGroup returns the mount that shows a cgroup, and the cgroup's absolute path within that mount. Both are "" if no
// mount shows it. A container often mounts only its own part of the tree:
//
//	37 36 0:33 /docker/ab12 /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu
//	           the part     the mount point                  type          controllers
func findGroup(mountinfo, group string, isV1 bool) (mountPoint, dir string) {
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ")
		mount, filesystem := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(filesystem) < 3 {
			continue
		}
		hasCPU := filesystem[0] == "cgroup2"
		if isV1 {
			hasCPU = filesystem[0] == "cgroup" && listsCPU(filesystem[2])
		}
		below, isShown := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/")
		if hasCPU && isShown {
			return unescape(mount[4]), path.Clean("/" + below)
		}
	}
	return "", ""
}

// unescape decodes a path of mountinfo. systemd's names of cgroups often have backslashes.
func unescape(s string) string { return strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace(s) }

// quotaOf returns the quota of one cgroup in cores, or 0 if it has none.
func quotaOf(root fs.FS, dir string, isV1 bool) float64 {
	var text string
	if isV1 {
		text = read(root, dir+"/cpu.cfs_quota_us") + " " + read(root, dir+"/cpu.cfs_period_us")
	} else {
		text = read(root, dir+"/cpu.max")
	}
	f := strings.Fields(text)
	if len(f) != 2 {
		return 0
	}
	quota, errQuota := strconv.ParseUint(f[0], 10, 64) // fails for "max" and "-1", which mean no quota
	period, errPeriod := strconv.ParseUint(f[1], 10, 64)
	if errQuota != nil || errPeriod != nil || period == 0 {
		return 0
	}
	return float64(quota) / float64(period)
}

// read returns the text of one of the kernel's files, or "" if it cannot be read.
func read(root fs.FS, name string) string {
	b, err := fs.ReadFile(root, strings.TrimPrefix(path.Clean(name), "/"))
	if err != nil {
		return ""
	}
	return string(b)
}
