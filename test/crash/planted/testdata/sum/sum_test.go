package sum

import (
	"strconv"
	"testing"
)

func TestSum(t *testing.T) {
	for seed := 1; seed <= 3; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			if got := sum(seed, 2); got != seed+2 {
				t.Fatal("sum is", got)
			}
		})
	}
}

func TestBroken(t *testing.T) { t.Fatal("sum is 0") }
