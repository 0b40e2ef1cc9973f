"""Messages, routes and conventions of the FederatedJob programs; the README has the wire protocol on one page.

Imports next to nothing, so that `fedjob_protocol._runtime.lifeline` is imported without delay.

The modules without an underscore are public. Start with `algorithms`, and `wire`, the base of all messages. This
package imports none of the programs.
"""
