package machine

import "github.com/logd-io/logd/internal/replica/state/entry"

// switchQueues is the queues' part of the switch from format 5 or lower to a later one. s has the new format already.
func (s *topics) switchQueues(result *Result) {
	for _, name := range s.queues {
		c := s.consumers.Edit(name)
		s.noteOldHoles(c)
		c.Jobs.DropSettled()
		s.noteJobs(c)
		result.touch(c)
	}
	s.adoptUnclaimed(result)
}

// noteOldHoles keeps a queue from counting as lost the records whose keys were deleted before it began.
func (s *topics) noteOldHoles(c *Consumer) {
	if s.Format >= entry.Format6 {
		c.OldHolesEnd = s.byName(c.Topic).Keys.TombstoneEnd
	}
}
