package cgroup

import (
	"math/rand/v2"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

const (
	mountV2 = "25 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 25 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw\n"
	mountV1 = "36 25 0:32 / /cg/cpuset rw - cgroup cgroup rw,cpuset\n37 25 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct\n"
)

func machine(cgroups, mounts string, files map[string]string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(cgroups)}, "proc/self/mountinfo": {Data: []byte(mounts)}}
	for name, text := range files {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

func TestCPULimit(t *testing.T) {
	type files = map[string]string
	for name, c := range map[string]struct {
		root fstest.MapFS
		want float64
	}{
		"no cgroups, as on macOS": {fstest.MapFS{}, 0},
		"v2 without a quota":      {machine("0::/a\n", mountV2, files{"cg/a/cpu.max": "max 100000"}), 0},
		"v2 in a container":       {machine("0::/\n", mountV2, files{"cg/cpu.max": "25000 100000"}), 0.25},
		"v2 with a lower parent":  {machine("0::/a/b\n", mountV2, files{"cg/a/b/cpu.max": "300000 100000", "cg/a/cpu.max": "75000 50000"}), 1.5},
		"v1 beside v2": {machine("3:cpuset:/x\n2:cpu,cpuacct:/a\n0::/y\n", mountV2+mountV1,
			files{"cg/cpu/a/cpu.cfs_quota_us": "50000", "cg/cpu/a/cpu.cfs_period_us": "100000"}), 0.5},
		"v1 without a quota": {machine("2:cpu,cpuacct:/\n", mountV1, files{"cg/cpu/cpu.cfs_quota_us": "-1", "cg/cpu/cpu.cfs_period_us": "100000"}), 0},
		"v1 in a container": {machine(`2:cpu:/a\x2db`+"\n", `37 25 0:33 /a\134x2db /cg/cpu ro - cgroup cgroup rw,cpu`,
			files{"cg/cpu/cpu.cfs_quota_us": "10000", "cg/cpu/cpu.cfs_period_us": "100000"}), 0.1},
		"the mount of another cgroup": {machine("0::/ab\n", "30 25 0:26 /a /cg rw - cgroup2 cgroup2 rw", files{"cg/cpu.max": "25000 100000"}), 0},
		"a period of 0":               {machine("0::/\n", mountV2, files{"cg/cpu.max": "25000 0"}), 0},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, cpuLimit(c.root)) })
	}
}

func requireSaneLimit(t *testing.T, cgroups, mounts, quota string) {
	cores := cpuLimit(machine(cgroups, mounts, map[string]string{"cg/a/cpu.max": quota}))
	require.True(t, cores >= 0 && cores <= 1<<64, "%v from %q, %q and %q", cores, cgroups, mounts, quota)
}

func TestGarbledFilesGiveASaneLimit(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	garble := func(s string) string {
		const alphabet = " -:/.\n0a"
		b := []byte(s)
		b[rng.IntN(len(b))] = alphabet[rng.IntN(len(alphabet))]
		return string(b)
	}
	for range 2000 {
		requireSaneLimit(t, garble("0::/a/b\n"), garble(mountV2), garble("25000 100000"))
	}
}

func FuzzCPULimit(f *testing.F) {
	f.Add("0::/a/b\n", mountV2, "25000 100000")
	f.Add("2:cpu:/../a\n", mountV1, "max")
	f.Fuzz(requireSaneLimit)
}
