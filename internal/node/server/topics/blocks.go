package topics

import "github.com/logd-io/logd/internal/wire/record"

// checkBlock refuses the selected settings if a topic block would undo them.
func (s *Service) checkBlock(name string, config record.TopicConfig, fields record.TopicFields) error {
	declared, _ := s.DeclaredTopic(name)
	fields &^= record.SetsPartitions // a block's count is a minimum
	fixed := declared.NonZero() | s.DeclaredZeros(name)
	if undone := fields & fixed & declared.Diff(config); undone != 0 {
		return declaredTopicError(name, "change "+undone.String()+" in it")
	}
	return nil
}
