import Base
import Enrollment
import Keys
import Messages
import RPC

/// The rules for collections and grants. Only the officers of a collection's site decide about it.
/// The officers of the receiving site must accept a grant, because shared files become its input.
extension KeyStoreContents {
  private static let maximumCollectionsOfSite = 64
  private static let maximumGrantsOfSite = 512
  private static let maximumGrantsBytes = 200 << 10

  private var collections: [CollectionName] {
    currentKeys.keys.compactMap(\.collection).sorted { "\($0)" < "\($1)" }
  }

  var acceptedGrants: [Grant] { state.grants.filter { !$0.acceptedBy.isEmpty } }

  /// Reads SITE:NAME, or a NAME at the caller's site. The collection need not exist.
  func collection(_ text: String, of caller: Identity) throws(RPCError) -> CollectionName {
    if Identity.isName(text) { return CollectionName(site: caller.site, name: text) }
    guard let collection = CollectionName(text) else {
      throw RPCError(
        .invalidArgument, "name the collection as NAME or SITE:NAME with a-z, 0-9 and hyphens")
    }
    guard collection.site == caller.site else {
      throw RPCError(
        .otherSite, "only officers of the site '\(collection.site)' decide about \(collection)")
    }
    return collection
  }

  mutating func addCollection(_ text: String, by caller: Identity, at now: Timestamp) throws
    -> KnownKey
  {
    let collection = try collection(text, of: caller)
    if let key = currentKey(.image(collection)) { return key }
    guard currentKey(.identity(of: caller.site)) != nil else {
      throw RPCError(
        .noSuchMember, "the site '\(caller.site)' has no owner's daemon; add one first")
    }
    guard collections.count(where: { $0.site == caller.site }) < Self.maximumCollectionsOfSite
    else {
      throw RPCError(
        .tooManyKeys, "a site has at most \(Self.maximumCollectionsOfSite) collections")
    }
    return try addKey(.image(collection), at: now)
  }

  mutating func addGrant(_ request: GrantRequest, by caller: Identity, at now: Timestamp) throws
    -> Grant
  {
    let collection = try collection(request.collection, of: caller)
    let versions = liveKeys.count { $0.name == .image(collection) }
    guard versions > 0 else {
      throw RPCError(.noSuchCollection, "there is no collection \(collection)")
    }
    guard collection.name != CollectionName.defaultName else {
      throw RPCError(
        .defaultCollection,
        "new and withheld series go to \(collection), so no other site may open it")
    }
    var grant = try receiver(request.receiver)
    guard grant.site != collection.site else {
      throw RPCError(
        .invalidArgument, "the site '\(grant.site)' needs no grant for its own collections")
    }
    grant.collection = "\(collection)"
    grant.grantedBy = caller.node
    grant.grantedAtMilliseconds = now.milliseconds
    if let present = state.grants.first(where: {
      ($0.collection, $0.site, $0.node) == (grant.collection, grant.site, grant.node)
    }) {
      return present
    }
    // Each withdrawal adds a version.
    guard versions <= Self.maximumLiveVersions else {
      throw RPCError(
        .tooManyVersions, "\(collection) has \(versions) keys; rewrap and retire old ones first")
    }
    guard
      state.grants.count(where: { Identity.site(of: $0.grantedBy) == caller.site })
        < Self.maximumGrantsOfSite,
      ListGrantsReply(grants: state.grants).encodedByteCount < Self.maximumGrantsBytes
    else {
      throw RPCError(.tooManyKeys, "there are too many grants; withdraw some first")
    }
    state.grants.append(grant)
    return grant
  }

  private func receiver(_ name: String) throws(RPCError) -> Grant {
    // A site wins. Otherwise a user's daemon of the main site could take the name of a site.
    if state.members.contains(where: { $0.site == name }) { return Grant(site: name) }
    guard let user = member(named: name), user.roleSet == [.imageUser] else {
      throw RPCError(
        .noSuchMember, "'\(name.shortened(toBytes: 127))' is neither a site nor a user's daemon")
    }
    return Grant(site: user.site, node: user.name)
  }

  /// Accepts an offered collection for the caller's site, or takes the acceptance back. The offer
  /// stays.
  mutating func answerGrant(_ request: AnswerGrantRequest, by caller: Identity, at now: Timestamp)
    throws -> Grant
  {
    let places = state.grants.indices.filter {
      (state.grants[$0].collection, state.grants[$0].site) == (request.collection, caller.site)
    }
    guard let first = places.first else {
      throw RPCError(
        .noSuchCollection,
        "no collection '\(request.collection.shortened(toBytes: 127))' is offered to your site;"
          + " its name has the form SITE:COLLECTION")
    }
    for place in places { state.grants[place].acceptedBy = request.accepts ? caller.node : "" }
    return state.grants[first]
  }

  /// Ends a grant and rotates the key, so that new files stay closed. Naming a site also ends the
  /// grants to its single nodes.
  mutating func withdrawGrant(_ request: GrantRequest, by caller: Identity, at now: Timestamp)
    throws -> Grant
  {
    let collection = try collection(request.collection, of: caller)
    func isMeant(_ grant: Grant) -> Bool {
      grant.collection == "\(collection)" && !request.receiver.isEmpty
        && [grant.site, grant.node].contains(request.receiver)
    }
    guard let grant = state.grants.first(where: isMeant) else {
      throw RPCError(
        .noSuchCollection,
        "\(collection) is not granted to '\(request.receiver.shortened(toBytes: 127))'")
    }
    state.grants.removeAll(where: isMeant)
    guard
      !state.grants.contains(where: {
        ($0.collection, $0.site, $0.node) == (grant.collection, grant.site, "")
      })
    else {
      throw RPCError(
        .invalidArgument,
        "\(collection) is also granted to the whole site '\(grant.site)'; withdraw that grant")
    }
    try addKey(.image(collection), isUrgent: true, at: now)
    return grant
  }

  /// What a site has granted, and what is granted to it.
  func grants(seenFrom site: String) -> ListGrantsReply {
    let grants = state.grants.filter {
      $0.site == site || CollectionName($0.collection)?.site == site
    }
    let granted = Set(grants.map(\.collection))
    return ListGrantsReply(
      collections: collections.filter { $0.site == site || granted.contains("\($0)") }.map(
        \.description), grants: grants)
  }
}
