import MasterState
import Messages
import RPC

/// Reads records for a call, and adds the features of their pictures from the slaves.
struct RecordQueries: Sendable {
  enum Features: Sendable { case omitted, withoutRegions, whole }

  let queries: StateQueries
  let features: Features
  let context: CallContext

  /// The bytes that are read in one batch, so that several messages share one request to a slave.
  private static let batchBytes = 1 << 20

  /// Removes the first items from `items`, and returns their values in one or more parts. Each part
  /// fits a message, and only a sole part can be empty.
  func nextParts<Item: Sendable, Value: RecordCarrier>(
    of items: inout ArraySlice<Item>, _ query: @Sendable (RecordReader, Item) throws -> Value?
  ) async throws -> [[Value]] {
    let batch = try await queries.read(context) { [items] reader in
      var batch: [(value: Value?, place: FeaturePlace?)] = []
      var bytes = 0
      for item in items.prefix(StateQueries.itemsAtOnce) where bytes < Self.batchBytes {
        let value = try query(reader, item)
        let place = try value?.record.flatMap { try self.place(of: $0, reader) }
        bytes += (value?.encodedByteCount ?? 0) + (place?.range.count ?? 0)
        batch.append((value, place))
      }
      return batch
    }
    items.removeFirst(batch.count)
    var read = try await queries.readFeatures(batch.compactMap(\.place))[...]
    var parts: [[Value]] = [[]]
    var bytes = 0
    for case (var value?, let place) in batch {
      if place != nil, let features = read.removeFirst(), var record = value.record {
        features.attach(to: &record.pictures)
        value.record = record
      }
      let size = value.encodedByteCount
      if bytes > 0, bytes + size > StateQueries.batchBytes {
        parts.append([])
        bytes = 0
      }
      bytes += size
      parts[parts.count - 1].append(value)
    }
    return parts
  }

  /// Passes on the values of all items, in parts that are not empty.
  func stream<Item: Sendable, Value: RecordCarrier>(
    _ items: [Item], _ query: @Sendable (RecordReader, Item) throws -> Value?,
    send: ([Value]) async throws -> Void
  ) async throws {
    var rest = items[...]
    while !rest.isEmpty {
      for part in try await nextParts(of: &rest, query) where !part.isEmpty { try await send(part) }
    }
  }

  private func place(of record: ObjectRecord, _ reader: RecordReader) throws -> FeaturePlace? {
    guard features != .omitted, record.pictures.first?.encoder ?? 0 != 0 else { return nil }
    let id = try RecordRules.objectID(record.objectID)
    return try reader.featureTable.place(of: id, withRegions: features == .whole)
  }
}

/// A message that can have a record.
protocol RecordCarrier: WireMessage {
  var record: ObjectRecord? { get set }
}

extension ObjectChange: RecordCarrier {}
extension SearchResult: RecordCarrier {}

extension ObjectRecord: RecordCarrier {
  var record: ObjectRecord? {
    get { self }
    set { self = newValue ?? ObjectRecord() }
  }
}
