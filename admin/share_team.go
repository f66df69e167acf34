package admin

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// TeamGroup returns the name under which the gateways provide the group [Share.TeamGID].
func (s *Share) TeamGroup() string {
	return "ashlar-team-" + strconv.FormatUint(uint64(s.TeamGID), 10)
}

// checkTeam gives a new team a random group. A path or a name could be used again by a team with other users.
func (s *Share) checkTeam() error {
	if s.Team && s.TeamGID == 0 {
		s.TeamGID = SMBAccountGID + 1 + rand.Uint32N(providedIDs)
	}
	switch {
	case s.TeamGID != 0 && (s.TeamGID <= SMBAccountGID || s.TeamGID > SMBAccountGID+providedIDs):
		return fmt.Errorf("the team's group must be between %d and %d; omit it to get a new group", SMBAccountGID+1, SMBAccountGID+providedIDs)
	case s.Team && s.PerUser():
		return errors.New("a share with a directory for each user cannot be a team share")
	case s.Team && s.Options["force group"] != "":
		return errors.New("a team share has its own group, so it cannot set `force group`")
	}
	return nil
}
