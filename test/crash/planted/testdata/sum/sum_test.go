package sum

import "testing"

func TestSum(t *testing.T) {
	if got := sum(1, 2); got != 3 {
		t.Fatal("sum is", got)
	}
}

func TestBroken(t *testing.T) { t.Fatal("sum is 0") }
