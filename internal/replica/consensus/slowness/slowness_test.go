package slowness_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/slowness"
)

const ms = time.Millisecond

type (
	Speed    = slowness.Speed
	CPU      = slowness.CPU
	Follower = slowness.Follower
)

var (
	fourCores = CPU{Used: 50, Limit: 4000}
	healthy   = Speed{Late: ms / 5, Sync: ms, SyncBytes: 100, CPU: fourCores}
	starved   = Speed{Late: 70 * ms, Sync: ms, SyncBytes: 100, CPU: fourCores}
	slowDisk  = Speed{Late: ms / 5, Sync: 50 * ms, SyncBytes: 100, CPU: fourCores}
)

func follower(id string, s Speed, edits ...func(*Follower)) Follower {
	f := Follower{ID: id, Report: &slowness.Report{Speed: s, CanLead: true}, IsResponding: true, KeepsUp: true}
	for _, edit := range edits {
		edit(&f)
	}
	return f
}

// leader feeds a Judge with one observation a second.
type leader struct {
	slowness.Judge
	slowness.Observation
}

func newLeader(followers ...Follower) *leader {
	if followers == nil {
		followers = []Follower{follower("b", healthy), follower("c", healthy)}
	}
	return &leader{Observation: slowness.Observation{Now: time.Unix(1e9, 0), Term: 1, Followers: followers}}
}

// run returns the last verdict of that many seconds at one speed.
func (l *leader) run(seconds int, s Speed) slowness.Verdict {
	return l.read(seconds, slowness.Reading{Speed: s, IsSettled: true, HasSynced: true})
}

func (l *leader) read(seconds int, r slowness.Reading) (v slowness.Verdict) {
	l.Leader = r
	for range seconds {
		l.Now = l.Now.Add(time.Second)
		v = l.Observe(l.Observation)
	}
	return v
}

func TestWhichLeaderIsSlow(t *testing.T) {
	quota := func(used int64) CPU { return CPU{Used: used, Limit: 400} }
	for name, c := range map[string]struct {
		leader, followers Speed
		want              slowness.Cause
	}{
		"healthy":                        {healthy, healthy, ""},
		"starved":                        {starved, healthy, slowness.Starved},
		"starved, without any writes":    {Speed{Late: 70 * ms, CPU: fourCores}, Speed{CPU: fourCores}, slowness.Starved},
		"starved, with a slow disk":      {Speed{Late: 70 * ms, Sync: 400 * ms, CPU: fourCores}, healthy, slowness.Starved},
		"a little late":                  {Speed{Late: 19 * ms, CPU: fourCores}, healthy, ""},
		"all are starved":                {starved, starved, ""},
		"a crowded machine":              {Speed{Late: 30 * ms, CPU: fourCores}, Speed{Late: 7 * ms, CPU: fourCores}, ""},
		"followers are less starved":     {Speed{Late: 600 * ms, CPU: fourCores}, starved, ""},
		"followers have slow disks":      {starved, slowDisk, ""},
		"busy on all its cores":          {Speed{Late: 70 * ms, CPU: CPU{Used: 3900, Limit: 4000}}, healthy, ""},
		"busy, beside larger machines":   {Speed{Late: 70 * ms, CPU: CPU{Used: 900, Limit: 1000}}, Speed{CPU: CPU{Limit: 64000}}, ""},
		"busy under everyone's quota":    {Speed{Late: 70 * ms, CPU: quota(400)}, Speed{CPU: quota(0)}, ""},
		"bursts under everyone's quota":  {Speed{Late: 25 * ms, CPU: quota(150)}, Speed{CPU: quota(0)}, ""},
		"starved under everyone's quota": {Speed{Late: 70 * ms, CPU: quota(50)}, Speed{CPU: quota(0)}, slowness.Starved},
		"a quota of its own":             {Speed{Late: 70 * ms, CPU: quota(400)}, healthy, slowness.Starved},
		"its CPU use is unknown":         {Speed{Late: 70 * ms}, healthy, ""},
		"the followers' CPU is unknown":  {starved, Speed{}, ""},

		"a slow disk":                      {slowDisk, healthy, slowness.SlowDisk},
		"all disks are slow":               {slowDisk, slowDisk, ""},
		"a slower disk that is still fast": {Speed{Sync: 9 * ms}, Speed{Sync: ms / 10}, ""},
		"a disk four times slower":         {Speed{Sync: 80 * ms}, Speed{Sync: 20 * ms}, ""},
		"a disk five times slower":         {Speed{Sync: 100 * ms}, Speed{Sync: 20 * ms}, slowness.SlowDisk},
		"larger syncs":                     {Speed{Sync: 40 * ms, SyncBytes: 4 << 20}, Speed{Sync: 5 * ms, SyncBytes: 1 << 20}, ""},
		"larger and far slower syncs":      {Speed{Sync: 400 * ms, SyncBytes: 4 << 20}, Speed{Sync: 5 * ms, SyncBytes: 1 << 20}, slowness.SlowDisk},
		"smaller syncs":                    {Speed{Sync: 20 * ms, SyncBytes: 100}, Speed{Sync: 20 * ms, SyncBytes: 1 << 20}, ""},
		"syncs that wait for a CPU":        {Speed{Late: 15 * ms, Sync: 50 * ms, CPU: fourCores}, healthy, ""},
		"syncs of a busy leader":           {Speed{Sync: 50 * ms, CPU: quota(390)}, healthy, ""},
		"followers have not synced":        {slowDisk, Speed{CPU: fourCores}, ""},
		"followers are starved":            {slowDisk, starved, ""},
	} {
		t.Run(name, func(t *testing.T) {
			v := newLeader(follower("b", c.followers), follower("c", c.followers)).run(60, c.leader)
			require.Equal(t, c.want, v.Cause)
			require.Equal(t, c.want != "", v.Successor != "")
		})
	}
}

func TestWhichFollowerSucceeds(t *testing.T) {
	fastest := Speed{Sync: ms / 2, SyncBytes: 100, CPU: fourCores}
	isOld := func(f *Follower) { f.Report = nil }
	lags := func(f *Follower) { f.KeepsUp = false }
	isDown := func(f *Follower) { f.IsResponding, f.KeepsUp = false, false }
	hasTrouble := func(f *Follower) { f.HasTrouble = true }
	cannotLead := func(f *Follower) { f.Report.CanLead = false }
	b, c, d := follower("b", healthy), follower("c", fastest), follower("d", healthy)
	for name, tc := range map[string]struct {
		followers           []Follower
		successor, obstacle string
	}{
		"the fastest":             {[]Follower{b, c}, "c", ""},
		"not one in trouble":      {[]Follower{b, follower("c", fastest, hasTrouble)}, "b", ""},
		"not an unhealthy one":    {[]Follower{b, follower("c", fastest, cannotLead)}, "b", ""},
		"not an older version":    {[]Follower{b, follower("c", fastest, isOld)}, "b", ""},
		"only older versions":     {[]Follower{follower("b", healthy, isOld), follower("c", healthy, isOld)}, "", ""},
		"nobody can lead":         {[]Follower{follower("b", healthy, hasTrouble), follower("c", healthy, cannotLead)}, "", slowness.NoSuccessor},
		"one of two is slow":      {[]Follower{b, follower("c", starved)}, "", slowness.NoMajority},
		"one of two lags":         {[]Follower{b, follower("c", healthy, lags)}, "", slowness.NoMajority},
		"an older version lags":   {[]Follower{b, follower("c", healthy, isOld, lags)}, "", slowness.NoMajority},
		"one of two is down":      {[]Follower{b, follower("c", healthy, isDown)}, "", slowness.NoMajority},
		"all are down":            {[]Follower{follower("b", healthy, isDown), follower("c", healthy, isDown)}, "", ""},
		"two voters":              {[]Follower{b}, "", slowness.NoMajority},
		"one of four lags":        {[]Follower{b, follower("c", fastest, lags), d, follower("e", healthy)}, "b", ""},
		"two of four are too few": {[]Follower{b, c, follower("d", starved), follower("e", slowDisk)}, "", slowness.NoMajority},
	} {
		t.Run(name, func(t *testing.T) {
			v := newLeader(tc.followers...).run(60, starved)
			require.Equal(t, tc.successor, v.Successor)
			require.Equal(t, tc.obstacle, v.Obstacle)
		})
	}
}

func TestAFollowerThatHasJustStartedIsNotTakenForAnOlderVersion(t *testing.T) {
	l := newLeader(follower("b", healthy), follower("c", starved))
	l.run(60, starved)
	l.Followers[1].Report = nil
	require.Equal(t, slowness.NoMajority, l.run(2, starved).Obstacle)
}

func TestSlownessMustLast(t *testing.T) {
	for name, slow := range map[string]Speed{"cpu": starved, "disk": slowDisk} {
		t.Run(name, func(t *testing.T) {
			l := newLeader()
			require.Zero(t, l.run(19, slow))
			require.Equal(t, "b", l.run(1, slow).Successor)
			require.Empty(t, l.run(1, healthy).Successor, "the leader has recovered")
			require.Equal(t, "b", l.run(1, slow).Successor, "one good second does not acquit it")

			l.Term++
			require.Zero(t, l.run(19, slow), "evidence belongs to a term")

			l = newLeader()
			for range 20 {
				require.Zero(t, l.run(15, slow), "slow for half of the time")
				require.Zero(t, l.run(15, healthy))
			}

			l = newLeader()
			l.run(1, slow)
			l.Now = l.Now.Add(8 * time.Hour)
			require.Zero(t, l.run(5, slow), "the machine slept")
		})
	}
}

func TestOnlySecondsWithSyncsJudgeTheDisk(t *testing.T) {
	l := newLeader()
	for range 19 {
		l.run(1, slowDisk)
		require.Zero(t, l.read(60, slowness.Reading{Speed: slowDisk, IsSettled: true}))
	}
	require.Equal(t, slowness.Verdict{Cause: slowness.SlowDisk, Evidence: "it takes 50ms for a sync, and b 1ms", Successor: "b"}, l.run(1, slowDisk))
}

func TestTheCooldownPassesFromNodeToNode(t *testing.T) {
	settled := slowness.Reading{Speed: healthy, IsSettled: true}
	// hear makes the first follower of to report what from knows.
	hear := func(to, from *leader) {
		to.Followers[0].Report = slowness.ParseReport(from.Report(to.Now, settled, true).Encode())
		to.Followers[0].ReportedAt = to.Now
	}
	a, b, c := newLeader(), newLeader(), newLeader()
	begin := a.Now
	a.run(0, starved)
	a.Attempt(begin)

	hear(b, a)
	require.Equal(t, slowness.InCooldown, b.run(60, starved).Obstacle)
	c.Now = b.Now
	hear(c, b)
	require.Equal(t, slowness.InCooldown, c.run(539, starved).Obstacle)
	require.NotEmpty(t, c.run(1, starved).Successor, "an old report does not extend the cooldown")

	require.False(t, a.Report(begin.Add(slowness.Rest-time.Second), settled, true).CanLead)
	require.Equal(t, slowness.Report{Speed: healthy, CanLead: true}, a.Report(begin.Add(slowness.Rest), settled, true))
}

func TestAFailedTransferIsRetriedLessAndLessOften(t *testing.T) {
	l := newLeader()
	v := l.run(20, starved)
	var successors string
	for _, pause := range []int{15, 30, 60, 120, 240, 480, 600, 600, 600} {
		successors += v.Successor
		l.Attempt(l.Now)
		require.Equal(t, slowness.AwaitsRetry, l.run(pause-1, starved).Obstacle)
		v = l.run(1, starved)
	}
	require.Equal(t, "bcbcbcbcb", successors)

	l.Attempt(l.Now)
	l.Term += 2 // it worked, and leadership has come back
	require.Equal(t, slowness.InCooldown, l.run(599, starved).Obstacle)
	require.NotEmpty(t, l.run(1, starved).Successor)
}

func TestAMeterIgnoresAStall(t *testing.T) {
	var m slowness.Meter
	second := func(late, sync time.Duration) slowness.Reading {
		m.Woke(late / 2)
		m.Woke(late * 3 / 2)
		if sync > 0 {
			m.Synced(sync, 50)
			m.Synced(sync, 150)
		}
		return m.Read(fourCores)
	}
	for range 4 {
		require.False(t, second(healthy.Late, healthy.Sync).IsSettled)
	}
	want := slowness.Reading{Speed: healthy, IsSettled: true, HasSynced: true}
	require.Equal(t, want, second(healthy.Late, healthy.Sync))
	require.Equal(t, want, second(time.Hour, time.Hour))
	require.Equal(t, want, second(time.Second, time.Second))
	require.Equal(t, time.Second, second(time.Second, time.Second).Sync, "the third slow second shows")

	for range 5 {
		second(healthy.Late, 0)
	}
	want.Sync, want.HasSynced = time.Second, false
	require.Equal(t, want, second(healthy.Late, 0), "an idle node remembers its last syncs")
}

func TestReportsSurviveTheWire(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		n := func() int64 { return rng.Int64N(1 << rng.IntN(33)) }
		want := slowness.Report{
			Speed:   Speed{Late: time.Duration(n()) * time.Microsecond, Sync: time.Duration(n()) * time.Microsecond, SyncBytes: n(), CPU: CPU{Limit: n()}},
			CanLead: rng.IntN(2) == 0, Cooldown: time.Duration(n()) * ms,
		}
		require.Equal(t, &want, slowness.ParseReport(want.Encode()))
		require.Equal(t, &want, slowness.ParseReport(want.Encode()+":later:fields"))
	}
	for _, text := range []string{"", "1:2:3:4:1", "1:2:3:4:1:", "-1:2:3:4:1:0", "1:2:x:4:1:0", "1:99999999999:3:4:1:0"} {
		require.Nil(t, slowness.ParseReport(text), text)
	}
}

func FuzzReport(f *testing.F) {
	f.Add("200:1000:100:4000:1:0")
	f.Add("4294967295:4294967295:0:0:7:4294967295:x")
	f.Fuzz(func(t *testing.T, text string) {
		r := slowness.ParseReport(text)
		if r == nil {
			return
		}
		require.Equal(t, r, slowness.ParseReport(r.Encode()))
		set := func(f *Follower) { f.Report = r }
		require.Zero(t, newLeader(follower("b", healthy, set), follower("c", healthy, set)).run(30, healthy), "no report deposes a healthy leader")
	})
}
