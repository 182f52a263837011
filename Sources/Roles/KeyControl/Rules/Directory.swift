import Enrollment
import Messages
import RPC

/// The addresses of the daemons (docs/design/trust.md#the-directory).
extension KeyStoreContents {
  var directory: [NodeAddress] {
    let daemons = state.members.filter {
      $0.isActive && Role(rawValue: $0.roles)?.isPerson == false
    }
    .map { $0.address ?? NodeAddress(node: $0.name, role: $0.roles) }
    return daemons.filter { $0.node == state.primary } + daemons.filter { $0.node != state.primary }
  }

  /// Returns the directory entry that a report asks for, or nil if it is invalid or stored already.
  func newAddress(in report: NodeReport, of caller: Identity) -> NodeAddress? {
    // These texts end up in configurations and in the header fields of web servers.
    func isPlain(_ text: String) -> Bool {
      text.utf8.count <= 255
        && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "._-:/[]".contains($0)) }
    }
    let entry = NodeAddress(
      node: caller.node, role: caller.roleNames, address: report.address, isPublic: report.isPublic,
      url: caller.role == .web ? report.url : "")
    guard !caller.role.isPerson, let member = member(named: caller.node), member.address != entry,
      member.roles == entry.role, isPlain(entry.address), isPlain(entry.url),
      Address(entry.address) != nil
    else { return nil }
    return entry
  }
}

extension Bulletin {
  /// Leaves out what the receiver need not know. The clouds learn no address of a hospital.
  func narrowed(for receiver: Identity) -> Bulletin {
    var bulletin = self
    if receiver.role.isPerson { bulletin.alarms = [] }
    if receiver.role != .coordinator { bulletin.participants = [] }
    bulletin.directory = directory.filter { entry in
      switch Role(rawValue: entry.role) {
      case .keyControl: true
      case .master: receiver.role != .slave
      case .witness, .slave: receiver.role == .master
      default:
        (receiver.role.servesOneSite || receiver.role.isPerson)
          && Identity.site(of: entry.node) == receiver.site
      }
    }
    return bulletin
  }
}
