import Base
import Enrollment
import Messages
import RPC

/// Keys, collections and grants.
extension KeyControlService {
  func registerKeyMethods(on router: inout Router) {
    router.unary(KeyControlMethods.fetchKeys) { [self] in try await fetchKeys($0, $1) }
    router.unary(KeyControlMethods.listKeys) { [self] _, _ in
      let hasSheet = await blocking { Runtime.disk.exists(self.configuration.sheetPath) }
      return ListKeysReply(
        keys: store.contents.summary(at: now), hasSheetOnDisk: hasSheet,
        node: configuration.common.node, isStandby: store.contents.state.isStandby)
    }
    router.streaming(KeyControlMethods.fetchRoot) { [self] in try await fetchRoot($0) }
    router.unary(KeyControlMethods.rotateKeys) { [self] in try await rotate($0, $1) }
    router.unary(KeyControlMethods.rewrapKeys) { [self] request, context in
      let keys = try await change(context) { contents, _ in
        contents.close(try contents.selected(by: request, of: context.identity))
      }
      context.audit(detail: keys.names)
      return ChangedKeys(keys: keys)
    }
    router.unary(KeyControlMethods.retireKeys) { [self] in try await retire($0, $1) }
    router.unary(KeyControlMethods.addCollection) { [self] request, context in
      try checkMayAddKeys()
      context.audit(detail: request.collection)
      return try await change(context) {
        try $0.addCollection(request.collection, by: context.identity, at: $1)
      }
    }
    router.unary(KeyControlMethods.addGrant) { [self] request, context in
      context.audit(detail: "\(request.collection) to \(request.receiver)")
      return try await change(context) { try $0.addGrant(request, by: context.identity, at: $1) }
    }
    router.unary(KeyControlMethods.answerGrant) { [self] request, context in
      context.audit(detail: "\(request.accepts ? "accepts" : "declines") \(request.collection)")
      return try await change(context) { try $0.answerGrant(request, by: context.identity, at: $1) }
    }
    router.unary(KeyControlMethods.withdrawGrant) { [self] request, context in
      try checkMayAddKeys()
      context.audit(detail: "\(request.collection) from \(request.receiver)")
      return try await change(context) {
        try $0.withdrawGrant(request, by: context.identity, at: $1)
      }
    }
    router.unary(KeyControlMethods.listGrants) { [self] _, context in
      store.contents.grants(seenFrom: context.identity.site)
    }
  }

  /// Throws unless this KCE holds its lease, a master has confirmed the key store and no key is
  /// lost. Only masters know all earlier keys, and a new key with the version of a lost one would
  /// hide the loss.
  private func checkMayAddKeys() throws(RPCError) {
    try checkNoKeyIsLost()
    try lease.require(store.contents)
    guard isConfirmed.withLock({ $0 }) else {
      throw RPCError(
        .storeNotConfirmed,
        "no master has confirmed the key store since the key control entity started")
    }
  }

  /// Throws if the caller is a key control entity that was replaced or revoked. Such a daemon signs
  /// its own certificates, so no revocation names their keys.
  func checkIsNoFormerPeer(_ caller: Identity) throws(RPCError) {
    guard caller.role == .keyControl,
      caller.node == configuration.common.node || store.contents.member(named: caller.node) == nil
    else { return }
    throw RPCError(.notRegistered, "\(caller.node) was replaced or revoked; wipe its disk")
  }

  private func fetchRoot(_ call: ServerCall<Empty, BlockHeader>) async throws {
    _ = try await call.receiveMessage()
    try checkIsNoFormerPeer(call.context.identity)
    try checkNoKeyIsLost()
    let sealed = try await compute { [self] in
      try root.withLock { root in
        let contents = store.contents
        if let root, root.name.sequence == contents.state.rootSerial { return root }
        let sealed = try contents.root()
        root = sealed
        return sealed
      }
    }
    try await call.send(BlockHeader(name: sealed.name.bytes, sizeBytes: UInt64(sealed.bytes.count)))
    try await call.send(bulk: sealed.bytes)
  }

  private func rotate(_ request: KeysRequest, _ context: CallContext) async throws -> ChangedKeys {
    guard request.kind != .unspecified else {
      throw RPCError(.invalidArgument, "the request names no kind of key")
    }
    try checkMayAddKeys()
    if request.kind == .authority {
      return try await decide(Proposal(statement: "start the succession of the authority"), context)
      { contents, _, now in
        ChangedKeys(keys: [
          try contents.addAuthority(usedFrom: now + .days(1), at: now)
        ])
      }
    }
    let keys = try await change(context) {
      try $0.rotate($0.selected(by: request, of: context.identity), at: $1)
    }
    context.audit(detail: keys.names)
    return ChangedKeys(keys: keys)
  }

  private func retire(_ request: KeysRequest, _ context: CallContext) async throws -> ChangedKeys {
    try checkNoKeyIsLost()
    let contents = store.contents
    let named = try contents.selected(by: request, of: context.identity, includingRetired: true)
      .filter { $0.kind == request.kind && $0.version == request.version }
    let retired = named.filter { $0.state == .retired }
    // A collection that is younger than the rotation may have this version as its current one.
    let current = contents.currentKeys
    let keys = named.filter { $0.state != .retired && current[$0.name] != $0 }
    let name = "\(request.kind.name)/\(request.version)"
    guard !named.isEmpty else { throw RPCError(.noSuchKey, "there is no key \(name)") }
    // A repeated call changes nothing. It succeeds, so that its caller can wait for the purge.
    if keys.isEmpty, !retired.isEmpty { return ChangedKeys(keys: retired) }
    guard !keys.isEmpty else {
      throw RPCError(.keyIsCurrent, "\(named[0].id) is the current version")
    }
    guard let leader = reports.leader else {
      throw RPCError(.unavailable, "no leading master has reported which keys its records need")
    }
    let consequence =
      request.kind == .image ? "; changes under these keys can no longer be undone" : ""
    let proposal = Proposal(
      statement: "destroy " + keys.map { "\($0.id)" }.joined(separator: ", ") + consequence,
      site: context.identity.site)
    return try await decide(proposal, context) { contents, _, now in
      ChangedKeys(keys: try contents.retire(keys, leader: leader, at: now))
    }
  }
}
