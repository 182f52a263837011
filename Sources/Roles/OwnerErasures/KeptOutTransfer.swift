import Base
import ImagePipeline
import Keys
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Lists what the site keeps out for an export, and stores it for an import
/// (docs/design/archive.md#another-cluster).
struct KeptOutTransfer {
  /// The parts of the listing. The raw value is the first byte of a position.
  private enum Stage: UInt8 { case erased, objections, tombstones, imported }

  let owner: Owner
  let context: CallContext

  private static let pageBytes = 512 << 10
  /// The most former clusters. Each adds names to the lookups of every upload.
  private static let maximumKeys = 16

  // MARK: Export

  /// Returns the page after a position, which is empty for the first one.
  func page(after position: [UInt8]) async throws -> KeptOutPage {
    guard let stage = Stage(rawValue: position.first ?? 0) else {
      throw RPCError(.invalidArgument, "the position is invalid")
    }
    context.audit(detail: "listed erasures and tombstones, with the key of the ids")
    let id = Array(position.dropFirst())
    let key = try owner.naming.idKey
    var reply = KeptOutPage()
    var last: [UInt8]?
    switch stage {
    case .erased:
      let names = try await owner.rows.collect(
        MasterCloudMethods.readRows, ReadRowsRequest(id: id, erased: true), context
      ).flatMap(\.erasedNames)
      reply.parts = [KeptOut(key: key, erased: names)]
      last = names.last?.name
    case .objections:
      reply.parts = [KeptOut(key: key, objections: try await objectionsOfErased())]
    case .tombstones: last = try await add(Tombstones.rowType, after: id, to: &reply)
    case .imported: last = try await add(KeptOut.rowType, after: id, to: &reply)
    }
    let following = stage == .imported ? [] : [stage.rawValue + 1]
    reply.next = last.map { [stage.rawValue] + $0 } ?? following
    return reply
  }

  /// Adds the next rows of a type. Returns the id of the last one, or nil if none was left.
  private func add(_ type: RowType, after id: [UInt8], to reply: inout KeptOutPage)
    async throws -> [UInt8]?
  {
    let request = ReadRowsRequest(selection: .type(type.number), id: id)
    let found = try await owner.rows.read(request, context)
    let key = try owner.naming.idKey
    let rows = found.rows.parts(ofBytes: Self.pageBytes, sizeBytes: \.encodedByteCount).first ?? []
    for row in rows {
      let value = try found.cipher.open(row).typedValue ?? []
      guard let part = KeptOut(row: row.id, type: type.number, value: value, key: key) else {
        continue
      }
      reply.parts.append(part)
    }
    return rows.last?.id
  }

  /// Returns the tokens of the objections that an erasure has left without their Patient IDs.
  private func objectionsOfErased() async throws -> [[UInt8]] {
    let found = try await owner.rows.read(ReadRowsRequest(selection: .kind(.consent)), context)
    let unnamed = try found.rows.map { try found.cipher.open($0) }
      .filter { $0.facts.withheld && $0.content.patient.isEmpty }.map(\.name.id)
    let draft = try Draft(at: owner, context)
    draft.erased.ask(for: unnamed)
    try await draft.load([], .samples)
    return unnamed.filter { draft.erased[$0].erasure > 0 }
  }

  // MARK: Import

  /// Stores parts. A part that is stored already changes nothing, and so does one of this site.
  func store(_ parts: [KeptOut], as command: CommandID?) async throws -> ChangeReply {
    guard parts.allSatisfy(\.isValid) else {
      throw RPCError(.invalidArgument, "a part of the imported erasures is invalid")
    }
    context.audit(detail: "imported erasures and tombstones")
    let own = try owner.naming.idKey
    let named = parts.filter { $0.key != own }.map {
      (name: KeptOut.rowType.name(for: $0.encoded()), part: $0)
    }
    return try await Committer(.store, id: command, at: owner, context).run { draft in
      try await draft.load([], .samples, typed: named.map(\.name.id) + [KeptOut.keysRow.id])
      var list = draft[KeptOut.keysRow].value(KeptOut.self) ?? KeptOut()
      for (name, part) in named {
        draft[name].set(part, parent: nil, tokens: part.names)
        if !list.keys.contains(part.key) { list.keys.append(part.key) }
      }
      guard list.keys.count <= Self.maximumKeys else {
        throw RPCError(.outOfRange, "a site takes the erasures of \(Self.maximumKeys) clusters")
      }
      if !named.isEmpty { draft[KeptOut.keysRow].set(list, parent: nil) }
      return parts.map { _ in TargetOutcome() }
    }
  }
}

extension KeptOut {
  fileprivate var isValid: Bool {
    key.count == KeyRing.keyBytes && keys.isEmpty && names.count <= RowLimits.tokens
      && names.allSatisfy { $0.count == ObjectLimits.tokenBytes }
  }
}
