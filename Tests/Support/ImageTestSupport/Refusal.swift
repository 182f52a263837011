import RPC

/// The error with which a server refuses a call. Nil if the call succeeds.
public func refusalOf(_ body: () async throws -> Void) async -> RPCError? {
  do {
    try await body()
    return nil
  } catch {
    return error as? RPCError
  }
}
