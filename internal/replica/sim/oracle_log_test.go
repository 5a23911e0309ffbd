package sim

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/testutil/frametest"
	"github.com/logd-io/logd/pkg/commitlog"
)

type entryID struct{ index, term uint64 }

type entryInfo struct {
	typ      raft.LogType
	crc      uint32
	prevTerm uint64
}

// shadow is the oracle's record of what a node's disk must hold.
type shadow struct {
	known    bool
	start    entryID
	log      []entryID // the entries after s.start, without a gap; each has its index for convenience
	inflight []entryID // the entries of a StoreLogs that has not returned
	cutting  uint64    // the first index of a DeleteRange that has not returned; 0: none
	state    raft.RaftState
	applied  uint64 // since Raft started
	stable   map[string]string
	setting  map[string]string // the key and value of a Set that has not returned
	votes    map[string]string // term → candidate, once it is stored
}

func (o *oracle) shadow(id string) *shadow {
	s := o.shadows[id]
	if s == nil {
		s = &shadow{stable: map[string]string{}, setting: map[string]string{}, votes: map[string]string{}}
		o.shadows[id] = s
	}
	return s
}

// term returns the node's current term.
func (s *shadow) term() uint64 {
	term := []byte(s.stable["CurrentTerm"])
	if len(term) == 0 {
		return 0 // it has never stored a term
	}
	return binary.BigEndian.Uint64(term)
}

func (s *shadow) last() entryID {
	if len(s.log) > 0 {
		return s.log[len(s.log)-1]
	}
	return s.start
}

// at returns the index and term of the entry at an index, which may be that of s.start.
func (s *shadow) at(index uint64) (entryID, bool) {
	switch {
	case index == s.start.index:
		return s.start, true
	case index < s.start.index || index > s.last().index:
		return entryID{}, false
	}
	return s.log[index-s.start.index-1], true
}

// checkLogMatching checks that all nodes' entries with this index and term have the same content, and follow an entry
// of the same term. By induction, that proves Raft's Log Matching property.
func (o *oracle) checkLogMatching(id string, l *raft.Log, prevTerm uint64) {
	f := entryInfo{typ: l.Type, crc: crc32.Checksum(l.Data, castagnoli), prevTerm: prevTerm}
	k := entryID{l.Index, l.Term}
	if old, ok := o.entries[k]; !ok {
		o.entries[k] = f
		if l.Type == raft.LogConfiguration {
			o.configs[k] = fmt.Sprint(raft.DecodeConfiguration(l.Data).Servers)
		}
		for text := range tags(string(frametest.Expand(l.Data))) {
			o.packs.storedIn[text] = max(o.packs.storedIn[text], l.Index)
		}
		o.counts.Entries++
	} else if old != f {
		o.violateLocked("log matching", "%s stored entry %d of term %d as %+v, elsewhere it is %+v", id, l.Index, l.Term, f, old)
	}
}

// beforeStore checks and notes the entries before a call of StoreLogs. Its counterpart after the call is afterStore.
func (o *oracle) beforeStore(n *simNode, logs []*raft.Log) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	prev := s.last()
	s.inflight = s.inflight[:0]
	for _, l := range logs {
		if l.Index != prev.index+1 {
			o.violateLocked("append only", "%s stores entry %d after %d", id, l.Index, prev.index)
			return
		}
		if s.state == raft.Leader {
			if leader, ok := o.leaders[l.Term]; ok && leader != id {
				o.violateLocked("election safety", "%s appends in term %d, which %s leads", id, l.Term, leader)
			}
		}
		o.checkLogMatching(id, l, prev.term)
		prev = entryID{l.Index, l.Term}
		s.inflight = append(s.inflight, prev)
	}
}

func (o *oracle) afterStore(n *simNode) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	s.log = append(s.log, s.inflight...)
	s.inflight = s.inflight[:0]
}

// beforeTruncate checks and notes a deletion before a call of DeleteRange. Its counterpart after the call is
// afterTruncate.
func (o *oracle) beforeTruncate(n *simNode, first uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	if s.state == raft.Leader {
		o.violateLocked("leader append only", "%s deletes its entries from %d on and leads", id, first)
	}
	for i := first; i <= s.last().index && i < uint64(len(o.committedTerms)); i++ {
		if p, ok := s.at(i); ok && o.committedTerms[i] == p.term {
			o.violateLocked("committed entries stay", "%s deletes entry %d of term %d, which is committed", id, i, p.term)
		}
	}
	s.cutting = first
	o.counts.Cuts++
	o.logEventLocked(id, "cuts its log from .. of ..", first, s.last().index)
}

func (o *oracle) afterTruncate(n *simNode, first uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	s.cutting = 0
	if first > s.start.index && first <= s.last().index {
		s.log = s.log[:first-s.start.index-1]
	}
}

// checkOpened compares the data that a node finds on its disk with its shadow.
func (o *oracle) checkOpened(id string, log *commitlog.Log, get func(string) string) {
	start, last := log.Start(), log.Last()
	found := []entryID{{start.Index, start.Term}}
	var logs []*raft.Log
	for i := start.Index + 1; i <= last; i++ {
		e, err := log.Entry(i)
		if err != nil {
			o.violate("durable", "%s cannot read its entry %d: %v", id, i, err)
			return
		}
		logs = append(logs, &raft.Log{Index: i, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data})
		found = append(found, entryID{i, e.Term})
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, l := range logs {
		o.checkLogMatching(id, l, found[i].term)
	}
	s := o.shadow(id)
	o.checkRecoveredLog(id, s, found)
	s.known, s.start, s.log = true, found[0], append([]entryID(nil), found[1:]...)
	s.inflight, s.cutting, s.applied = nil, 0, 0
	s.state = raft.Follower
	o.checkTermAndVote(id, s, get)
	o.counts.Restores++
	o.logEventLocked(id, "starts over entries .. to .., term ..", start.Index, last, found[len(found)-1].term)
}

// checkTermAndVote checks the term and the vote found after a start of Raft; mu is held.
func (o *oracle) checkTermAndVote(id string, s *shadow, get func(string) string) {
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		v := get(key)
		want, ok := s.stable[key]
		if next, isPending := s.setting[key]; ok && v != want && (!isPending || v != next) {
			o.violateLocked("vote and term stay", "%s opens with %s %x, but had stored %x", id, key, v, want)
		}
		s.stable[key] = v
	}
	// A vote that was being stored when the node died counts if it is on the disk now. Otherwise no other node
	// has heard of it.
	if vote, isPending := s.setting["LastVoteCand"]; isPending && s.stable["LastVoteCand"] == vote {
		s.votes[s.stable["LastVoteTerm"]] = vote
	}
	clear(s.setting)
}

// checkRecoveredLog checks the entries found after a start of Raft; mu is held.
func (o *oracle) checkRecoveredLog(id string, s *shadow, found []entryID) {
	start, last := found[0], found[len(found)-1]
	if start.index > 0 && start.index < uint64(len(o.committedTerms)) && o.committedTerms[start.index] != 0 && o.committedTerms[start.index] != start.term {
		o.violateLocked("log matching", "%s starts after entry %d of term %d, but that of term %d is committed", id, start.index, start.term, o.committedTerms[start.index])
	}
	if !s.known {
		return
	}
	if start.index < s.start.index {
		o.violateLocked("durable", "%s starts at entry %d, before it was %d", id, start.index, s.start.index)
		return
	}
	if p, ok := s.at(start.index); !ok || p.term != start.term {
		// The node did not hold this entry, so a checkpoint has replaced its whole log.
		o.counts.Installs++
		o.logEventLocked(id, "was given a checkpoint at .., of term .., over ..", start.index, start.term, s.last().index)
		if last != start {
			o.violateLocked("install empties the log", "%s holds entries up to %d after a checkpoint at %d that contradicts its log", id, last.index, start.index)
		}
		return
	}
	for _, p := range found[1:] {
		if was, ok := s.at(p.index); ok && was != p {
			o.violateLocked("durable", "%s opens with entry %d of term %d, it had stored term %d", id, p.index, p.term, was.term)
			return
		} else if !ok && !slices.Contains(s.inflight, p) {
			o.violateLocked("durable", "%s opens with entry %d of term %d, which it never stored", id, p.index, p.term)
			return
		}
	}
	if end := s.last().index; last.index < end && (s.cutting == 0 || last.index < s.cutting-1) {
		o.violateLocked("durable", "%s opens with entries up to %d, it had stored %d durably", id, last.index, end)
	}
}

// beforeSet checks and notes a value before a Set of the stable store. Its counterpart after the call is afterSet.
func (o *oracle) beforeSet(n *simNode, key, val string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	s.setting[key] = val
	switch old := s.stable[key]; {
	case key != "LastVoteCand" && val < old:
		o.violateLocked("vote and term stay", "%s: %s goes from %x back to %x", id, key, old, val)
	case key == "LastVoteCand":
		term := s.stable["LastVoteTerm"]
		if was, ok := s.votes[term]; ok && was != val {
			o.violateLocked("one vote a term", "%s votes for %s and %s in term %x", id, was, val, term)
		}
	}
}

func (o *oracle) afterSet(n *simNode, key, val string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	delete(s.setting, key)
	s.stable[key] = val
	if key == "LastVoteCand" {
		s.votes[s.stable["LastVoteTerm"]] = val
	}
}

// checkStateChange records and checks each change of Raft's state on a node.
func (o *oracle) checkStateChange(n *simNode, state raft.RaftState, term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	s := o.shadow(id)
	s.state = state
	o.logEventLocked(id, strings.ToLower(state.String())+" in term", term)
	if state != raft.Leader {
		return
	}
	o.counts.Elections++
	o.checkSoleLeader(id, term)
	// A leader need not have entries that a later term committed. Delayed votes can elect it long after its
	// successor.
	for i := s.start.index + 1; i < uint64(len(o.committedTerms)); i++ {
		p, ok := s.at(i)
		if c := o.committedTerms[i]; c != 0 && o.committedIn[i] < term && (!ok || p.term != c) {
			o.violateLocked("leader completeness", "%s leads in term %d without entry %d of term %d, which was committed by term %d", id, term, i, c, o.committedIn[i])
			return
		}
	}
}

// checkSoleLeader notes a claim to lead; mu is held.
func (o *oracle) checkSoleLeader(id string, term uint64) {
	if was, ok := o.leaders[term]; ok && was != id {
		o.violateLocked("election safety", "%s and %s lead in term %d", was, id, term)
	}
	o.leaders[term] = id
}

// checkSender checks that only the leader of a term sends an AppendEntries of that term.
func (o *oracle) checkSender(n *simNode, req *raft.AppendEntriesRequest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.checkSoleLeader(id, req.Term)
}
