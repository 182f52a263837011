import Messages
import SiteRules

extension PlainRow {
  /// The encoded value of a typed row, or nil if the row is absent, deleted or of another kind.
  public var typedValue: [UInt8]? { facts.type == 0 || facts.deleted ? nil : content.value }

  /// Returns the value of a typed row, or nil if the row has no value of this type.
  public func value<Value: TypedValue>(_: Value.Type = Value.self) -> Value? {
    guard facts.type == Value.rowType.number else { return nil }
    return typedValue.flatMap { try? Value(decoding: $0) }
  }

  /// Gives a typed row a value, its subject, and the tokens by which it is found.
  public mutating func set<Value: TypedValue>(
    _ value: Value, parent: Subject?, tokens: [[UInt8]] = []
  ) {
    facts = Value.rowType.facts(parent: parent?.bytes ?? [], tokens: tokens)
    content.value = value.encoded()
    content.sharedValue = value.shared?.encoded() ?? []
  }

  /// Marks a typed row as deleted. A row that was never stored becomes empty instead.
  public mutating func delete() {
    if version == 0 {
      self = PlainRow(name)
      return
    }
    facts.deleted = true
    if case .untilDeleted = RowType(of: facts)?.history { facts.hasNoHistory = true }
    facts.tokens = []
    content.value = []
    content.sharedValue = []
  }
}

/// The value of a typed row that came with a record, in the form that the reader may have.
struct AttachedValue: Sendable {
  let type: UInt32
  let bytes: [UInt8]
}

extension CaseView {
  /// Returns the values of this type that are attached to the object's patient, study and series.
  /// Other sites and researchers get their shared forms.
  public func values<Value: TypedValue>(_: Value.Type = Value.self) -> [Value] {
    attached.filter { $0.type == Value.rowType.number }.compactMap {
      try? Value(decoding: $0.bytes)
    }
  }
}
