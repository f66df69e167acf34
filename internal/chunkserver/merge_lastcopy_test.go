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

// wantBlockAfter finishes each scenario's merge, and reads one block from each replica.
func wantBlockAfter(t *testing.T, block uint32, scenarios ...string) {
	for _, scenario := range scenarios {
		runInBubble(t, scenario, func(t *testing.T) {
			s, _ := interruptOperation(t, scenario)
			if s.finish != nil {
				s.finish()
			}
			for n := range s.replicas {
				s.lead(n)
				s.mustRead(1, s.top, 0, block*4096, s.want[block*4096:][:4096])
			}
		})
	}
}

// No read has found the damage when the merge resumes. I-16
func TestAResumedMergeVerifiesItsEarlierCopies(t *testing.T) {
	wantBlockAfter(t, 0,
		"fill 11 blocks:0:10 blocks:1:10",
		"fill-upgraded 11 lead:1 blocks:0:10 blocks:1:10",
		"fill 01 blocks:0:5 blocks:1:10",
		"fill 11 take:0 lead:0 blocks:0:10 blocks:1:10")
}

// The copy has a hash, but its original has none. I-16
func TestARepeatedDownwardCopyKeepsTheFirstCopyOfABlockWithoutAHash(t *testing.T) {
	wantBlockAfter(t, 1, "copy-upgraded 11 blocks:0:10 blocks:1:10", "copy-old 11 blocks:0:10 blocks:1:10 salvage")
}
