import Base
import Foundation

/// The reason why the file of a code space, which lists its classes, cannot be used.
public enum CodeSpaceError: Error, Sendable, Equatable, CustomStringConvertible {
  case unreadable(path: String, reason: String)
  case malformed(String)

  public var description: String {
    switch self {
    case .unreadable(let path, let reason): "cannot read \(path): \(reason)"
    case .malformed(let reason): "the list of classes is invalid: \(reason)"
    }
  }
}

/// A list of classes, each with a fixed hash code (its codeword) that networks learn to give the
/// pictures of that class. Hash codes of networks that are trained with the same list can be
/// compared.
///
/// Entries are only appended: class i keeps codeword i forever
/// (``DeepHash/ClassCodes/codeword(_:bits:)``).
public struct CodeSpace: Sendable, Equatable, Codable {
  public struct Class: Sendable, Equatable, Codable {
    public var name: String
    /// The sources of this class's training pictures, each named `SET/CLASS`: a data set and a
    /// class in it.
    public var pictures: [String]
  }

  /// The name of the code space, which is stored with every hash code. If existing classes change,
  /// the code space needs a new name.
  public var name: String
  public var classes: [Class]

  private static let maximumFileBytes = 1 << 20
  /// The largest number of classes: the number of codewords with 16 bits.
  static let maximumClasses = 256

  /// Reads and checks a code space from a JSON file such as `Models/classes.json`.
  public init(path: String) throws(CodeSpaceError) {
    let bytes: [UInt8]
    do throws(DiskError) {
      bytes = try Runtime.disk.read(path, maximumBytes: Self.maximumFileBytes)
    } catch {
      throw .unreadable(path: path, reason: error.reason)
    }
    do {
      self = try JSONDecoder().decode(Self.self, from: Data(bytes))
    } catch {
      throw .malformed("\(path) is not a list of classes in JSON")
    }
    try check()
  }

  private func check() throws(CodeSpaceError) {
    guard name.wholeMatch(of: /[a-z0-9\-]{1,63}/) != nil else {
      throw .malformed("its name is '\(name)', not 1 to 63 of a-z, 0-9 and -")
    }
    guard (2...Self.maximumClasses).contains(classes.count) else {
      throw .malformed("it has \(classes.count) classes, not 2 to \(Self.maximumClasses)")
    }
    if let name = Self.repeated(classes.map(\.name)) {
      throw .malformed("the class '\(name)' is listed twice")
    }
    if let name = Self.repeated(classes.flatMap(\.pictures)) {
      throw .malformed("the pictures '\(name)' belong to two classes")
    }
  }

  private static func repeated(_ names: [String]) -> String? {
    var seen: Set<String> = []
    return names.first { !seen.insert($0).inserted }
  }

  /// The number of the class for each set of pictures, `SET/CLASS`.
  var numbers: [String: Int] {
    Dictionary(
      uniqueKeysWithValues: classes.enumerated().flatMap { number, entry in
        entry.pictures.map { ($0, number) }
      })
  }
}
