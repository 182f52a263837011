import Base
import Enrollment
import Messages

/// Lost keys that an operator has given up. Inventories of nodes may still list them.
///
/// The daemon lists missing keys in the file `missing-keys` of its state folder. `sfmedir-kce
/// give-up` moves that list to `given-up-keys`, which the daemon reads at its start. Both files
/// have a `KeyInventory` and no key.
public struct GivenUpKeys: Sendable {
  private static let maximumBytes = 1 << 20

  private let missingPath: String
  private let givenUpPath: String

  public init(stateDirectory: String) {
    missingPath = "\(stateDirectory)/missing-keys"
    givenUpPath = "\(stateDirectory)/given-up-keys"
  }

  private static func read(_ path: String) throws(KeyStoreError) -> [KnownKey] {
    guard Runtime.disk.exists(path) else { return [] }
    do {
      let bytes = try Runtime.disk.read(path, maximumBytes: maximumBytes)
      return try KeyInventory(decoding: bytes).keys
    } catch let error as DiskError {
      throw .file(error)
    } catch {
      throw .malformed(path: path, reason: "it is not a list of keys")
    }
  }

  private static func write(_ keys: [KnownKey], to path: String) throws(KeyStoreError) {
    let inventory = KeyInventory(keys: keys)
    do throws(DiskError) { try Runtime.disk.write(inventory.encoded(), to: path) } catch {
      throw .file(error)
    }
  }

  func load() throws(KeyStoreError) -> [KnownKey] { try Self.read(givenUpPath) }

  /// Stores the list of missing keys for ``giveUp()``.
  func record(missing: [KnownKey]) throws(KeyStoreError) {
    try Self.write(missing, to: missingPath)
  }

  /// Gives up the keys that the daemon found missing.
  ///
  /// - Returns: the names of these keys; empty if no key is missing.
  public func giveUp() throws(KeyStoreError) -> String {
    let missing = try Self.read(missingPath)
    guard !missing.isEmpty else { return "" }
    try Self.write(try load() + missing, to: givenUpPath)
    do throws(DiskError) { try Runtime.disk.removeDurably(missingPath) } catch {
      throw .file(error)
    }
    return missing.names
  }
}
