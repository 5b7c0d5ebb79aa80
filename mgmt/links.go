package mgmt

import (
	"context"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
)

// links runs shovels and federation links. server/internal/link implements and documents it.
type links interface {
	Sync()
	Status() []api.Shovel
	Restart(vhost, name string) bool
	FederationLinks() []api.FederationLink
	RestartFederationLink(id string) bool
	MissingUpstreams() []linkdef.MissingUpstream
	CertificateFiles() []linkdef.CertificateFile
	BlockedBy(id string) (link linkdef.BlockedLink, found bool)
	SetAside(ctx context.Context, id string, discard bool) (requeued bool, err error)
}

// noLinks replaces a nil Options.Shovels.
type noLinks struct{}

func (noLinks) Sync()                                        {}
func (noLinks) Status() []api.Shovel                         { return []api.Shovel{} }
func (noLinks) Restart(_, _ string) bool                     { return false }
func (noLinks) FederationLinks() []api.FederationLink        { return []api.FederationLink{} }
func (noLinks) RestartFederationLink(string) bool            { return false }
func (noLinks) MissingUpstreams() []linkdef.MissingUpstream  { return nil }
func (noLinks) CertificateFiles() []linkdef.CertificateFile  { return nil }
func (noLinks) BlockedBy(string) (linkdef.BlockedLink, bool) { return linkdef.BlockedLink{}, false }

func (noLinks) SetAside(context.Context, string, bool) (bool, error) {
	return false, linkdef.ErrNotRefused
}
