package admin

import (
	"errors"
	"strconv"
)

// TeamGID returns the ID of the group that the users of a team share have while they use it. The ID depends
// only on the path, so all team shares of a directory have the same group. The calculation is part of the
// stored format.
func (s *Share) TeamGID() uint32 { return derivedID(rooted(s.Path)) }

// TeamGroup returns the name under which the gateways provide the group [Share.TeamGID].
func (s *Share) TeamGroup() string {
	return "ashlar-team-" + strconv.FormatUint(uint64(s.TeamGID()), 10)
}

func (s *Share) checkTeam() error {
	switch {
	case s.Team && s.PerUser():
		return errors.New("a share with a directory for each user cannot be a team share")
	case s.Team && s.Options["force group"] != "":
		return errors.New("a team share has its own group, so it cannot set `force group`")
	}
	return nil
}
