import Messages
import RPC

/// Registers the methods of features, and gives each call the access that follows from its caller.
package struct UserRouter {
  private(set) var router: Router
  private let core: UserCore

  init(_ router: Router, core: UserCore) {
    self.router = router
    self.core = core
  }

  /// Adds the handler of a method with one request and one reply.
  ///
  /// - Parameter terms: reads what a request says about its purpose.
  package mutating func unary<Request, Reply>(
    _ method: Method<Request, Reply>,
    terms: @escaping @Sendable (Request) -> AccessTerms = { _ in AccessTerms() },
    _ body: @escaping @Sendable (Request, CaseAccess) async throws -> Reply
  ) {
    router.unary(method) { [core] in try await body($0, core.access(for: $1, terms($0))) }
  }

  /// Adds the handler of a streaming method, which gets the first message of the call.
  ///
  /// - Parameter terms: reads what that message says about its purpose.
  package mutating func streaming<Request, Reply>(
    _ method: Method<Request, Reply>,
    terms: @escaping @Sendable (Request) -> AccessTerms = { _ in AccessTerms() },
    _ body:
      @escaping @Sendable (Request, ServerCall<Request, Reply>, CaseAccess) async throws -> Void
  ) {
    router.streaming(method) { [core] call in
      let request: Request = try await call.receiveMessage()
      try await body(request, call, core.access(for: call.context, terms(request)))
    }
  }
}

extension UserCore {
  fileprivate func access(for context: CallContext, _ terms: AccessTerms) throws(RPCError)
    -> CaseAccess
  {
    let visibility = try Visibility(of: context.identity, isDirect: context.standIn == nil, terms)
    if visibility.audience == .researcher { pseudonymised.noteResearcher() }
    return CaseAccess(visibility, terms, context, in: self)
  }
}
