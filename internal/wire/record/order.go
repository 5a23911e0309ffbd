package record

import (
	"cmp"
	"strings"
)

// CompareTopics is the order of lists. It compares bytes, except that orders:2 precedes orders:10.
func CompareTopics(a, b string) int {
	start := strings.IndexByte(a, ':') + 1
	if start == 0 || !strings.HasPrefix(b, a[:start]) {
		return strings.Compare(a, b)
	}
	return cmp.Or(cmp.Compare(leadingDigits(a[start:]), leadingDigits(b[start:])), strings.Compare(a, b))
}

func leadingDigits(text string) (n int) {
	for n < len(text) && '0' <= text[n] && text[n] <= '9' {
		n++
	}
	return n
}

// CompareListed is Compare with the topics in the order of CompareTopics.
func (c Consumer) CompareListed(d Consumer) int {
	if c.Topic != d.Topic {
		return CompareTopics(c.Topic, d.Topic)
	}
	return c.Compare(d)
}
