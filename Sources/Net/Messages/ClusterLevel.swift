/// The cluster's level says which commands and formats the daemons may use. It lets two versions
/// run together during an upgrade (docs/design/raft.md#levels). A level has the number of the
/// archive format that it writes.
package enum ClusterLevel {
  /// The level of the first release.
  package static let first: UInt32 = 1
  /// The highest level that this version supports, and the highest format that it reads. A new
  /// cluster begins at this level.
  package static let highest: UInt32 = 3
  /// The level from which a site can have typed rows.
  package static let ofTypedRows: UInt32 = 2
  /// The level from which an erasure reaches the reports that a study had before it left its
  /// patient.
  package static let ofKeptStatements: UInt32 = 3
  /// The level from which patients have announced values, and the text of a file has a status. The
  /// programs of format 2 would drop the former, and take some of the latter for damage.
  package static let ofHospitalRecords: UInt32 = 3

  /// Returns the value of the field `format` in the blocks and roots of a level. Format 1 omits it.
  package static func statedFormat(at level: UInt32) -> UInt32 { level > first ? level : 0 }
}

extension ProgressReply {
  /// The roles that keep the cluster's level down while they run an older version. Voters state
  /// their level themselves, and slaves store bytes of any format.
  private static let rolesWithLevel: [Role] = [
    .keyControl, .imageOwner, .imageUser, .gateway, .web,
  ]

  /// Returns the daemons besides the voters that are not known to support a level. A silent one is
  /// marked as such, because it may return with any version.
  package func daemons(below level: UInt32) -> [String] {
    guard highestLevel >= level else { return ["the key control entity"] }
    return nodes.filter { Self.rolesWithLevel.map(\.rawValue).contains($0.role) }.compactMap {
      !$0.reports ? "\($0.node) (silent)" : $0.highestLevel < level ? $0.node : nil
    }.sorted()
  }
}
