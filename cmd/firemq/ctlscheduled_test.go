package main

import "testing"

func TestScheduledMessageIsCancelled(t *testing.T) {
	s := newCtlScript(t)
	s.want(0, "declare-exchange later x-delayed-message --arg x-delayed-type=fanout --arg x-delayed-routing=when-due")
	for _, id := range []string{"first", "second"} {
		s.want(0, "publish amq.default q "+id+" -H x-delay=600000 -H id="+id)
		s.want(0, "publish later key "+id+" -H x-delay=600000 -H id="+id)
	}
	s.want(0, "delete-messages q --header id=first", "no matching")
	s.want(2, "delete-messages q --all --state unacked", "--state must be")
	s.want(2, "replay later --all --state held", "no dead letters")
	s.want(0, "delete-messages q --state delayed --header id=first --dry-run", "1 delayed", "1 message would be deleted")
	s.want(0, "delete-messages q --state delayed --header id=first", "1 message deleted")
	s.want(0, "delete-messages q --state retrying --sequence 99", "matched no retrying message")
	s.want(0, "search later --state held --header id=second", "DUE", "second")
	s.want(0, "move later q --state held --header id=second", "1 message moved")
	s.want(0, "delete-messages later --state held --all", "1 message deleted")
	s.want(0, "delete-messages q --state delayed --all", "2 messages deleted")
	s.wantReady("q", 3)
}

func TestBlockedGroupsVerb(t *testing.T) {
	s := newCtlScript(t)
	s.want(1, "blocked-groups q", "without x-group-by")
	s.want(0, "declare-queue jobs --arg x-group-by=routing-key")
	s.want(0, "blocked-groups jobs", "KEY", "blocked: 0 of 0 groups")
}
