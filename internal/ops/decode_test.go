package ops

import (
	"errors"
	"net/url"
	"reflect"
	"testing"

	"github.com/firemq/firemq/internal/jsonobject"
)

type sent struct{ query, body string }

func (s sent) Values(_ Place, name string) []string {
	values, _ := url.ParseQuery(s.query)
	return values[name]
}

func (s sent) Object() (object jsonobject.Object, _ error) {
	if jsonobject.Decode([]byte(s.body), &object) != nil {
		return nil, jsonobject.Invalid("not_json")
	}
	return object, nil
}

func TestDecode(t *testing.T) {
	for _, c := range []struct {
		sent
		want any
	}{
		{sent{body: `{"durable":"true","arguments":[],"other":1}`}, &ExchangeDeclaration{Type: "direct", Durable: true}},
		{sent{body: `{"node":7,"arguments":{"a":"b"}}`}, &QueueDeclaration{Arguments: QueueArguments{"a": "b"}}},
		{sent{body: `{"memory":null,"memory_alarm":null,"disk_alarm":false}`}, &NodeLimits{DiskAlarm: new(false)}},
		{sent{body: `{"value":null}`}, &GlobalParameterChange{}},
		{sent{body: `{"limit":null,"filter":{"body":""}}`}, &MessageSelection{Limit: 1000, Filter: &MessageFilter{Body: new("")}}},
		{sent{query: "if-empty=true&if-unused=1", body: "unread"}, &QueueDeletion{IfEmpty: true}},
		{sent{query: "truncate=0&truncate=5"}, &RetainedQuery{Truncate: new(0)}},
		{sent{}, &BucketWait{Timeout: 30}},
	} {
		got := reflect.New(reflect.TypeOf(c.want).Elem()).Interface()
		err := Decode(got, c.sent, false)
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v: got %+v, %v; want %+v", c.sent, got, err, c.want)
		}
	}
}

func TestDecodeErrors(t *testing.T) {
	for _, c := range []struct {
		in any
		sent
		want string
	}{
		{new(MemberAddress), sent{body: `{"adress":"a"}`}, "adress is not known: address"},
		{new(TopicPermissionChange), sent{body: `{"write":1,"read":null}`}, "[{key_missing,exchange},{key_missing,read}]"},
		{new(GlobalParameterChange), sent{body: `{}`}, "[{key_missing,value}]"},
		{new(QueueDeclaration), sent{body: `{"arguments":1,"durable":2}`}, "[not_boolean 2]"},
		{new(NewBinding), sent{body: `{"routing_key":null}`}, "[not_string routing_key]"},
		{new(NewBinding), sent{body: `{"arguments":null}`}, "null_not_allowed"},
		{new(UserNames), sent{body: `{"users":["a",1]}`}, "[not_string users]"},
		{new(Replay), sent{body: `{"filter":{"headers":[]}}`}, "[not_json_object headers]"},
		{new(BucketWait), sent{query: "timeout="}, "timeout must be a number from 1 to 86400"},
	} {
		err := Decode(c.in, c.sent, true)
		if err == nil || err.Error() != c.want {
			t.Errorf("%v: got %v, want %s", c.sent, err, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("count=1&header=a&page=x", `{"to":"q","filter":{"headers":{"a":[1]}},"users":[""],"arguments":{"a":[{}]}}`, false)
	f.Fuzz(func(t *testing.T, query, body string, strict bool) {
		from := sent{query, body}
		if err := Decode(new(Common), from, strict); err != nil {
			t.Errorf("the common parameters were refused: %v", err)
		}
		for _, in := range []any{new(Transfer), new(BrowseQuery), new(UserNames), new(UserChange), new(NewBinding), new(Fetch)} {
			err := Decode(in, from, strict)
			if _, invalid := errors.AsType[*jsonobject.Error](err); err != nil && !invalid {
				t.Errorf("%T would cause a 500: %v", in, err)
			}
			if binding, ok := in.(*NewBinding); ok && err == nil && len(Table(binding.Arguments)) != len(binding.Arguments) {
				t.Errorf("arguments were lost: %v", binding.Arguments)
			}
		}
	})
}
