import Base
import Enrollment
import HammingIndex
import Keys
import Messages

/// Finds the stored objects whose codes are nearest to a given one.
///
/// After a start it is filled from the state, page by page in the order of ids, while commands
/// change both. It can be searched once the initial fill is complete.
struct SearchIndex {
  /// A set of hash codes that are searched together. Codes are comparable only if they have the
  /// same code space, masking key and length. Each collection has indices of its own, because a
  /// user searches only some of them.
  private struct Space: Hashable {
    var codeSpace: String
    var indexKeyVersion: UInt32
    var bits: UInt32
    var collection: CollectionName

    init(_ code: MaskedCode, in collection: CollectionName) {
      self.collection = collection
      codeSpace = code.codeSpace
      indexKeyVersion = code.indexKeyVersion
      bits = code.bits
    }
  }

  /// The indices of each space. An object may have several codes in a space, one for each picture.
  /// The n-th code is in the n-th index, so that no index has an object twice. An object that is
  /// missing in one index is missing in all later ones.
  private var indices: [Space: [HammingIndex<ObjectID>]] = [:]
  var fill = Fill.running(after: nil)

  /// The progress of the initial fill.
  enum Fill: Equatable {
    /// The fill has read the objects up to this id. The id is nil before the first page.
    case running(after: ObjectID?)
    case complete
  }

  var isWhole: Bool { fill == .complete }

  mutating func remove(_ id: ObjectID) {
    // Iterate over a copy of the keys: a second reference to the dictionary would copy every index.
    for space in Array(indices.keys) {
      for number in 0..<indices[space, default: []].count {
        if indices[space, default: []][number].remove(id) == nil { break }
      }
      // An owner may use many spaces for a short time. Free the memory of empty ones.
      while indices[space]?.last?.count == 0 { indices[space]?.removeLast() }
      if indices[space]?.isEmpty ?? false { indices[space] = nil }
    }
  }

  /// Adds an object. If the fill has not reached the object yet, it reads the current record later.
  mutating func insert(_ id: ObjectID, codes: [MaskedCode], in collection: CollectionName) {
    // Look up each space once. Most objects have only one.
    var rest = codes[...]
    while let first = rest.first {
      let space = Space(first, in: collection)
      let end = rest.partition { Space($0, in: collection) != space }
      Self.insert(id, codes: rest[..<end], into: &indices[space, default: []])
      rest = rest[end...]
    }
  }

  private static func insert(
    _ id: ObjectID, codes: ArraySlice<MaskedCode>, into indices: inout [HammingIndex<ObjectID>]
  ) {
    for (number, code) in codes.enumerated() {
      if number == indices.count { indices.append(HammingIndex(bitCount: Int(code.bits))) }
      do {
        try indices[number].insert(id, code: code.code)
      } catch {
        preconditionFailure("a committed code does not fit \(code.bits) bits: \(error)")
      }
    }
  }

  /// Merges the objects nearest to one code into `best`, which holds each smallest distance.
  func addNearest(
    to code: MaskedCode, count: Int, in isOpen: (CollectionName) -> Bool,
    to best: inout [ObjectID: Int]
  ) throws {
    precondition(isWhole, "the index is searched before it is filled")
    let searched = indices.filter { space, _ in
      space == Space(code, in: space.collection) && isOpen(space.collection)
    }
    for index in searched.values.joined() {
      for hit in try index.nearest(to: code.code, limit: count) {
        best[hit.id] = min(hit.distance, best[hit.id] ?? .max)
      }
    }
  }
}
