package dataformat

import "testing"

func TestMarkerKeepsIndexAndACLsApart(t *testing.T) {
	plain := Marker{}.Raise(Current)
	both := plain.Raise(Offloading).Raise(ACLs)
	for _, c := range []struct {
		marker  Marker
		encoded string
		indexed bool
	}{
		{plain.Raise(Offloading), `{"format":11}`, true},
		{plain.Raise(Offloading).WithoutIndex(), `{"format":10}`, false},
		{plain.Raise(ACLs).Raise(Current), `{"format":12}`, false},
		{plain.Raise(ACLs).Raise(Offloading), `{"format":12,"indexed":true}`, true},
		{both.Raise(Current), `{"format":12,"indexed":true}`, true},
		{plain.Raise(Quotas), `{"format":14}`, false},
		{plain.Raise(Quotas).Raise(ACLs), `{"format":14,"acls":true}`, false},
		{both.Raise(Trash).WithoutIndex(), `{"format":13,"acls":true}`, false},
		{both.WithoutIndex(), `{"format":12}`, false},
	} {
		if string(c.marker.Encode()) != c.encoded+"\n" || c.marker.RequiresIndex() != c.indexed {
			t.Errorf("%+v", c)
		}
	}
}
