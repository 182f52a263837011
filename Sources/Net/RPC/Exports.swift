// Addresses, credentials and event loops are part of the RPC's own interface.
@_exported import Transport
