import Messages

/// A server's routes, with the roles that may call them. They are found by the bytes of their
/// names, so that a lookup creates no string.
struct RouteTable: Sendable {
  struct Entry: Sendable {
    let route: Route
    let index: Int
    fileprivate let name: [UInt8]
    /// One bit for each role, and one for callers without a certificate.
    fileprivate let allowed: UInt32
    fileprivate let isClusterWide: Bool
    /// Whether the route is served even if the server is overloaded, as health checks are.
    let isEssential: Bool

    func allows(_ caller: Identity?) -> Bool {
      guard let caller else { return allowed & RouteTable.bit(nil) != 0 }
      if isClusterWide, caller.site != Identity.mainSite { return false }
      return caller.roles.contains { allowed & RouteTable.bit($0) != 0 }
    }
  }

  private let entries: [Entry]
  private let slots: [Int]

  init(_ routes: [Route], _ permissions: PermissionTable) {
    entries = routes.enumerated().map { index, route in
      var allowed: UInt32 = 0
      for role in Role.allCases.map(Optional.some) + [nil] {
        let permitted = permissions.allows(route.name, to: role)
        if permitted { allowed |= Self.bit(role) }
      }
      return Entry(
        route: route, index: index, name: Array(route.name.utf8), allowed: allowed,
        isClusterWide: permissions.clusterWide.contains(route.name),
        isEssential: route.name.hasPrefix("grpc.health."))
    }
    var size = 8
    while size < 2 * routes.count { size *= 2 }
    var slots = [Int](repeating: -1, count: size)
    for (index, entry) in entries.enumerated() {
      var slot = entry.name.withUnsafeBytes { Self.hash($0) } & (size - 1)
      while slots[slot] >= 0 { slot = (slot + 1) & (size - 1) }
      slots[slot] = index
    }
    self.slots = slots
  }

  /// Whether the route is served even if the server is overloaded.
  func isEssential(_ route: Int) -> Bool { entries[route].isEssential }

  func find(_ method: UnsafeRawBufferPointer) -> Entry? {
    var slot = Self.hash(method) & (slots.count - 1)
    while slots[slot] >= 0 {
      let entry = entries[slots[slot]]
      if entry.name.elementsEqual(method) { return entry }
      slot = (slot + 1) & (slots.count - 1)
    }
    return nil
  }

  fileprivate static func bit(_ role: Role?) -> UInt32 {
    guard let role, let place = Role.allCases.firstIndex(of: role) else { return 1 << 31 }
    return 1 << UInt32(place)
  }

  /// Returns the FNV-1a hash of a name. Attackers cannot cause collisions, because all names in the
  /// table are the server's.
  private static func hash(_ bytes: UnsafeRawBufferPointer) -> Int {
    var hash: UInt64 = 0xcbf2_9ce4_8422_2325
    for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
    return Int(truncatingIfNeeded: hash >> 1)
  }
}
