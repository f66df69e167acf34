package chunkserver

import "testing"

// The upper chunk has no digest when the merge begins. Both replicas lose it after the copy. I-16
func TestADownwardMergeOfUpgradedDataIdentifiesItsCopy(t *testing.T) {
	for _, scenario := range []string{
		"copy-upgraded 11 both:0:10 both:1:10",
		"copy-upgraded 10 both:0:10 both:1:10",
		"copy-upgraded 11 file:0:10 file:1:10",
		"copy-upgraded 11 both:0:10 both:1:10 restart:0",
	} {
		runInBubble(t, scenario, func(t *testing.T) {
			s, finish := interruptOperation(t, scenario)
			finish()
			s.mustRead(1, s.top, 0, 0, s.want)
		})
	}
}
