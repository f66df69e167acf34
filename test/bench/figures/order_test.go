package figures

import (
	"slices"
	"testing"
)

func TestEachSubjectFollowsEachOtherEquallyOften(t *testing.T) {
	subjects := []int{0}
	for n := 2; n <= 7; n++ {
		subjects = append(subjects, n-1)
		follows := map[[2]int]int{}
		for round := range 2 * n {
			order := Order(subjects, round)
			if !slices.Equal(slices.Sorted(slices.Values(order)), subjects) {
				t.Fatalf("round %d of %d subjects: %v", round, n, order)
			}
			for i := 1; i < n; i++ {
				follows[[2]int{order[i-1], order[i]}]++
			}
		}
		for pair, times := range follows {
			if times != 2 {
				t.Errorf("of %d subjects, %d follows %d %d times, want 2", n, pair[1], pair[0], times)
			}
		}
	}
}
