package record

import "strings"

// NameSearch selects topics, cursors and queues by a part of their name. The zero value selects all.
type NameSearch struct{ lower string }

// SearchNames returns the search for names that contain text. It ignores case, and spaces around the text.
func SearchNames(text string) NameSearch {
	return NameSearch{strings.ToLower(strings.TrimSpace(text))}
}

// Matches reports whether one of the names contains the text.
func (s NameSearch) Matches(names ...string) bool {
	for _, name := range names {
		if s.lower == "" || strings.Contains(strings.ToLower(name), s.lower) {
			return true
		}
	}
	return false
}
