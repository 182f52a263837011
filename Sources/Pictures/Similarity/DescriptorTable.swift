import Base

/// The descriptors of all pictures that a user can open, indexed by object.
public struct DescriptorTable: Sendable {
  public typealias Entry = DescriptorSet.Entry

  /// All pictures of the table with their descriptors and embeddings, as the set that a ``Search``
  /// scans.
  public private(set) var pictures = DescriptorSet()
  /// The first position of each object. `nexts` contains the next position of the same object.
  private var firsts: [ObjectID: UInt32] = [:]
  private var nexts: [UInt32] = []
  private static let none = UInt32.max

  /// The most pictures in the table, which limits its memory to about 20 GiB.
  public static let maximumCount = 1 << 27

  public init() {}

  public var objects: [ObjectID] { firsts.sorted { $0.value < $1.value }.map(\.key) }

  public func contains(_ object: ObjectID) -> Bool { firsts[object] != nil }

  /// Returns the pictures of an object, in no particular order.
  public func entries(of object: ObjectID) -> [Entry] {
    guard let first = firsts[object] else { return [] }
    return sequence(first: first) { nexts[Int($0)] == Self.none ? nil : nexts[Int($0)] }.map {
      pictures[Int($0)]
    }
  }

  /// Adds a picture to the table. If the pictures of an object change, remove the object first.
  public mutating func insert(_ entry: Entry) {
    precondition(pictures.count < Self.maximumCount, "\(pictures.count) pictures")
    let position = UInt32(pictures.count)
    nexts.append(firsts.updateValue(position, forKey: entry.object) ?? Self.none)
    pictures.append(entry)
  }

  /// Removes all pictures of an object, if there are any.
  public mutating func remove(_ object: ObjectID) {
    while let position = firsts[object] {
      let next = nexts[Int(position)]
      firsts[object] = next == Self.none ? nil : next
      fill(position)
    }
  }

  /// Moves the last picture to a free position.
  private mutating func fill(_ free: UInt32) {
    let last = UInt32(pictures.count - 1)
    if free != last {
      let moved = pictures[Int(last)]
      pictures[Int(free)] = moved
      nexts[Int(free)] = nexts[Int(last)]
      if firsts[moved.object] == last {
        firsts[moved.object] = free
      } else if var before = firsts[moved.object] {
        while nexts[Int(before)] != last { before = nexts[Int(before)] }
        nexts[Int(before)] = free
      }
    }
    pictures.removeLast()
    nexts.removeLast()
  }
}
