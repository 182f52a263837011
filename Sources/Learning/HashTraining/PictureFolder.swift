import Base
import DeepHash
import Foundation
import Imaging
import Tables
import TrainingSteps

/// How pictures are split into a training and a test set.
public enum SplitProtocol: String, Sendable, CaseIterable, Codable {
  /// Keeps each subject, scan series and group of near-duplicates on one side of the split into
  /// training and test pictures. This gives realistic results.
  case group
  /// Splits shuffled pictures, as the paper does. Neighbouring slices of one person then land in
  /// both the training and the test set, so results are too good.
  case random
}

/// Why a folder of pictures cannot be used.
public enum PictureFolderError: Error, Sendable, Equatable, CustomStringConvertible {
  case unreadable(path: String, reason: String)
  case notFound(path: String)
  case notAFolder(path: String)
  /// A file or folder does not fit the expected layout of pictures, and would otherwise be ignored
  /// silently.
  case unexpected(path: String, reason: String)
  case noPictures(path: String)
  case badManifest(line: Int, reason: String)
  case noGroups(path: String)
  case groupOnBothSides(String)
  case oneClass(String)
  case classNotListed(String, codeSpace: String)
  case emptySplit(String)
  case badPictures(count: Int, first: [String])
  case tooMuch(path: String, sizeBytes: Int, maximumBytes: Int)
  case tooManyPictures(path: String)

  public var description: String {
    switch self {
    case .unreadable(let path, let reason): "cannot read \(path): \(reason)"
    case .notFound(let path): "there is no folder \(path)"
    case .notAFolder(let path): "\(path) is not a folder"
    case .unexpected(let path, let reason): "\(path) \(reason)"
    case .groupOnBothSides(let name):
      "manifest.csv has pictures of the group '\(name)' on both sides of the split"
    case .noPictures(let path):
      "\(path) contains no pictures: it needs manifest.csv, "
        + "or train/CLASS/ and test/CLASS/, or CLASS/ with files"
    case .badManifest(let line, let reason): "manifest.csv, line \(line): \(reason)"
    case .noGroups(let path):
      "\(path) has no information about groups: "
        + "a split by groups needs manifest.csv, or train/ and test/"
    case .oneClass(let name):
      "all training pictures belong to the class \(name); at least two classes are needed"
    case .classNotListed(let name, let codeSpace):
      "the code space \(codeSpace) has no class for the pictures '\(name)': append one to its list"
    case .emptySplit(let name): "there are no \(name) pictures"
    case .badPictures(let count, let first):
      "\(count) picture\(count == 1 ? "" : "s") cannot be read:\n" + first.joined(separator: "\n")
    case .tooMuch(let path, let sizeBytes, let maximumBytes):
      "\(path) would need \(sizeBytes >> 20) MiB of memory; the limit is \(maximumBytes >> 20)"
    case .tooManyPictures(let path):
      "\(path) has more than \(PictureFolder.maximumPictures) pictures"
    }
  }
}

/// A folder of pictures with their classes, split into pictures for training and for testing.
///
/// There are four layouts:
/// - `manifest.csv` with the columns path, class, split and, for the random protocol, random_split;
/// - several sets, each a folder `SET/` with such a manifest. Their classes are called `SET/CLASS`;
/// - folders `train/CLASS/` and `test/CLASS/`;
/// - folders `CLASS/`. Their pictures are shuffled with the seed, and four fifths are for training.
public struct PictureFolder: Sendable {
  /// One picture of a folder: its path, its class, and whether it is for training or for testing.
  public struct Picture: Sendable, Equatable {
    /// The picture's path, relative to the folder of pictures.
    public let path: String
    public let label: Int
    public let isForTraining: Bool
    /// The name of the person, scan series or set of near-duplicates that the picture belongs to,
    /// from the column `group` of manifest.csv. Pictures of one group belong on the same side of
    /// the split into training and test pictures. The name may be empty.
    public let group: String
  }

  public let directory: String
  /// The names of the pictures' classes, sorted by name or, if there is a code space, by their
  /// numbers in that space.
  public let classes: [String]
  /// The code space that names the classes, or nil if they keep the names of the folders or the
  /// manifest.
  public let codeSpace: CodeSpace?
  /// The number that each of the ``classes`` has in the code space, or an empty list without a code
  /// space.
  public let codewords: [Int]
  /// All training and test pictures of the folder, sorted by path.
  public let pictures: [Picture]
  /// A warning for readers of results that one person may have both training and test pictures,
  /// because the folder does not say for every picture to whom it belongs. It is nil if the folder
  /// does, or if the split is random.
  public let splitRemark: String?

  public static let maximumPictures = 1 << 20
  private static let maximumManifestBytes = 256 << 20

  /// Lists the pictures of a folder, and splits them into training and test pictures.
  ///
  /// `split` says whether the pictures of one person should stay on one side. `seed` is for
  /// shuffling the pictures of a folder without a manifest.csv. `codeSpace` defines the names of
  /// the classes; nil keeps the names of the folders or the manifest. `leftOut` names classes of
  /// the code space whose pictures are ignored.
  public init(
    directory: String, split: SplitProtocol, seed: UInt64, codeSpace: CodeSpace? = nil,
    leavingOut leftOut: Set<String> = []
  ) throws(PictureFolderError) {
    self.directory = directory
    self.codeSpace = codeSpace
    var isDirectory: ObjCBool = false
    guard FileManager.default.fileExists(atPath: directory, isDirectory: &isDirectory) else {
      throw .notFound(path: directory)
    }
    guard isDirectory.boolValue else { throw .notAFolder(path: directory) }
    var found: [Found]
    var ungrouped: Int?
    let sets = try Self.sets(in: directory)
    if Self.hasManifest(directory) {
      (found, ungrouped) = try Self.manifest(directory, split)
    } else if !sets.isEmpty {
      (found, ungrouped) = try Self.manifests(directory, sets, split)
    } else {
      found = try Self.folders(directory, split, seed: seed)
    }
    splitRemark = split == .group ? Self.remark(directory, ungrouped: ungrouped) : nil
    if let codeSpace {
      let prefix = sets.isEmpty ? URL(fileURLWithPath: directory).lastPathComponent + "/" : ""
      let numbers = codeSpace.numbers
      var named: [Found] = []
      for picture in found {
        guard let number = numbers[prefix + picture.name] else {
          throw .classNotListed(prefix + picture.name, codeSpace: codeSpace.name)
        }
        let name = codeSpace.classes[number].name
        if !leftOut.contains(name) {
          named.append((picture.path, name, picture.isForTraining, picture.group))
        }
      }
      found = named
    }
    found.sort { $0.path < $1.path }
    if found.isEmpty { throw .noPictures(path: directory) }
    if found.count > Self.maximumPictures { throw .tooManyPictures(path: directory) }
    let present = Set(found.map(\.name))
    let listed = codeSpace?.classes.enumerated().filter { present.contains($1.name) } ?? []
    codewords = listed.map(\.offset)
    let names = codeSpace == nil ? present.sorted() : listed.map(\.element.name)
    let labels = Dictionary(uniqueKeysWithValues: names.enumerated().map { ($1, $0) })
    classes = names
    pictures = found.map {
      Picture(
        path: $0.path, label: labels[$0.name] ?? 0, isForTraining: $0.isForTraining,
        group: $0.group)
    }
    let training = pictures.filter(\.isForTraining)
    if training.isEmpty { throw .emptySplit("training") }
    if training.count == pictures.count { throw .emptySplit("test") }
    if Set(training.map(\.label)).count < 2 { throw .oneClass(classes[training[0].label]) }
  }

  /// A SHA-256, in hexadecimal, of the paths of the training and the test pictures. Results are
  /// comparable only if their digests are equal.
  public var splitDigest: String {
    var text = ""
    for picture in pictures {
      text += "\(picture.isForTraining ? "train" : "test") \(picture.path)\n"
    }
    return sha256(Array(text.utf8)).hex
  }

  public var trainingImages: [Int] { pictures.indices.filter { pictures[$0].isForTraining } }
  public var testImages: [Int] { pictures.indices.filter { !pictures[$0].isForTraining } }

  // MARK: - Reading the folder

  typealias Found = (path: String, name: String, isForTraining: Bool, group: String)

  static func hasManifest(_ directory: String) -> Bool {
    FileManager.default.fileExists(atPath: directory + "/manifest.csv")
  }

  /// The subfolders with their own manifest. Either all subfolders have one, or none.
  private static func sets(in directory: String) throws(PictureFolderError) -> [String] {
    if hasManifest(directory) { return [] }
    let children = try children(directory).filter(\.isDirectory).map(\.name)
    let sets = children.filter { hasManifest("\(directory)/\($0)") }
    guard sets.isEmpty || sets.count == children.count else {
      let other = children.first { !sets.contains($0) } ?? ""
      throw .unexpected(
        path: "\(directory)/\(other)",
        reason: "has no manifest.csv, but the other folders have one")
    }
    return sets
  }

  /// The pictures of several sets. Classes and groups are called `SET/NAME`.
  private static func manifests(
    _ directory: String, _ sets: [String], _ split: SplitProtocol
  ) throws(PictureFolderError) -> ([Found], Int?) {
    var found: [Found] = []
    var ungrouped: Int? = 0
    for set in sets {
      let (pictures, without) = try manifest("\(directory)/\(set)", split)
      found += pictures.map { picture in
        (
          "\(set)/\(picture.path)", "\(set)/\(picture.name)", picture.isForTraining,
          picture.group.isEmpty ? "" : "\(set)/\(picture.group)"
        )
      }
      ungrouped = without.flatMap { more in ungrouped.map { $0 + more } }
    }
    return (found, ungrouped)
  }

  /// Returns a caveat if the split by groups cannot be checked. `ungrouped` is the number of
  /// pictures without a group, or nil if the manifest has no groups.
  private static func remark(_ directory: String, ungrouped: Int?) -> String? {
    guard ungrouped != 0 else { return nil }
    return "\(directory): the split is taken as it is"
      + (ungrouped.map { "; pictures without a group: \($0)" } ?? "")
      + ". It was not checked that no person is on both sides"
  }

  /// Reads a folder's `manifest.csv`. If `split` is nil, takes the split that the manifest has;
  /// without one, all pictures are for training.
  /// - Returns: the pictures and the number of pictures without a group. The number is nil if there
  ///   is no column `group`.
  static func manifest(
    _ directory: String, _ split: SplitProtocol?
  ) throws(PictureFolderError) -> ([Found], Int?) {
    let path = directory + "/manifest.csv"
    let rows = try table(at: path, titled: ["path", "class"])
    let columns = rows.titles
    let isByGroup = split.map { $0 == .group } ?? columns.contains("split")
    let wanted = isByGroup ? "split" : "random_split"
    let pathColumn = columns.firstIndex(of: "path") ?? 0
    let classColumn = columns.firstIndex(of: "class") ?? 0
    let splitColumn = columns.firstIndex(of: wanted)
    guard splitColumn != nil || split == nil else {
      throw .badManifest(line: rows.line, reason: "no column \(wanted)")
    }
    let groupColumn = columns.firstIndex(of: "group")
    var sides: [String: Bool] = [:]
    var ungrouped = 0
    var found: [Found] = []
    var seen: Set<String> = []
    for row in rows {
      func bad(_ reason: String) -> PictureFolderError {
        .badManifest(line: row.line, reason: reason)
      }
      let fields = row.fields.map(\.withoutOuterBlanks)
      guard fields.count == columns.count else {
        throw bad("the row needs \(columns.count) cells")
      }
      let path = fields[pathColumn]
      // The manifest is untrusted: its paths must not leave the folder.
      let parts = path.utf8.split(
        separator: UInt8(ascii: "/"), omittingEmptySubsequences: false
      ).map { Substring($0) }
      guard !parts.contains(""), !parts.contains(".."), !parts.contains(".") else {
        throw bad("the path '\(path)' leaves the folder")
      }
      guard seen.insert(path).inserted else {
        throw bad("\(path) is listed twice")
      }
      let side = splitColumn.map { fields[$0].lowercased() } ?? "train"
      guard ["train", "test"].contains(side) else {
        throw bad("\(wanted) is '\(side)', not train or test")
      }
      let isForTraining = side == "train"
      if split == .group, let groupColumn {
        let group = fields[groupColumn]
        if group.isEmpty { ungrouped += 1 }
        guard
          group.isEmpty
            || sides.updateValue(isForTraining, forKey: group) ?? isForTraining == isForTraining
        else { throw .groupOnBothSides(group) }
      }
      let name = fields[classColumn]
      guard !name.isEmpty, !CellWords.isMissing(name) else { throw bad("the class is '\(name)'") }
      found.append((path, name, isForTraining, groupColumn.map { fields[$0] } ?? ""))
    }
    return (found, groupColumn.map { _ in ungrouped })
  }

  static func table(at path: String, titled titles: [String]) throws(PictureFolderError)
    -> InputTable
  {
    let bytes: [UInt8]
    do throws(DiskError) {
      bytes = try Runtime.disk.read(path, maximumBytes: maximumManifestBytes)
    } catch {
      throw .unreadable(path: path, reason: error.reason)
    }
    let wanted = "no column\(titles.count == 1 ? "" : "s") \(titles.joined(separator: " and "))"
    do throws(TableError) {
      return try InputTable(bytes, wanted: wanted) { titles.allSatisfy($0.contains) }
    } catch {
      throw .badManifest(line: error.line, reason: error.rule)
    }
  }

  private static func folders(
    _ directory: String, _ split: SplitProtocol, seed: UInt64
  ) throws(PictureFolderError) -> [Found] {
    let top = try folders(in: directory)
    let hasSides = top.contains("train") && top.contains("test")
    if hasSides, let other = top.first(where: { $0 != "train" && $0 != "test" }) {
      throw .unexpected(
        path: "\(directory)/\(other)",
        reason: "is next to train and test and would be ignored: remove it")
    }
    if split == .group && !hasSides { throw .noGroups(path: directory) }
    var found: [Found] = []
    for side in hasSides ? ["train", "test"] : [""] {
      for name in try hasSides ? folders(in: "\(directory)/\(side)") : top {
        let folder = hasSides ? "\(side)/\(name)" : name
        for file in try files("\(directory)/\(folder)") {
          found.append(("\(folder)/\(file)", name, side != "test", ""))
        }
      }
    }
    if split == .group { return found }
    var random = SplitMix64(seed: seed)
    let order = found.sorted { $0.path < $1.path }.shuffled(using: &random)
    let training = order.count * 4 / 5
    return order.enumerated().map { ($1.path, $1.name, $0 < training, $1.group) }
  }

  /// The subfolders. Throws if there is a picture beside them, because it would have no class.
  private static func folders(in path: String) throws(PictureFolderError) -> [String] {
    let children = try children(path)
    for child in children where child.isFile && isPicture("\(path)/\(child.name)") {
      throw .unexpected(
        path: "\(path)/\(child.name)", reason: "is a picture, but a folder for a class is expected"
      )
    }
    return children.filter(\.isDirectory).map(\.name)
  }

  private static func isPicture(_ path: String) -> Bool {
    guard let file = FileHandle(forReadingAtPath: path) else { return false }
    defer { try? file.close() }
    let head = (try? file.read(upToCount: 256)) ?? Data()
    return ImageFormat.sniffed(from: [UInt8](head)) != nil
  }

  /// The files of a class. Throws if there is a subfolder, because its pictures would be ignored.
  private static func files(_ path: String) throws(PictureFolderError) -> [String] {
    let children = try children(path)
    if let folder = children.first(where: \.isDirectory) {
      throw .unexpected(
        path: "\(path)/\(folder.name)",
        reason: "is a folder, but pictures of a class are expected")
    }
    return children.map(\.name)
  }

  /// The entries of a folder, sorted by name, without hidden ones.
  private static func children(
    _ path: String
  ) throws(PictureFolderError) -> [(name: String, isDirectory: Bool, isFile: Bool)] {
    let names: [String]
    do throws(DiskError) { names = try Runtime.disk.listDirectory(path) } catch {
      throw .unreadable(path: path, reason: String(cString: strerror(error.code)))
    }
    var children: [(name: String, isDirectory: Bool, isFile: Bool)] = []
    for name in names.sorted() where !name.isHiddenName {
      if name.hasEscapedBytes {
        throw .unexpected(path: "\(path)/\(name)", reason: "has a name that is not UTF-8")
      }
      var status = stat()
      guard stat("\(path)/\(name)", &status) == 0 else {
        throw .unreadable(path: "\(path)/\(name)", reason: String(cString: strerror(errno)))
      }
      let kind = status.st_mode & S_IFMT
      children.append((name, kind == S_IFDIR, kind == S_IFREG))
    }
    return children
  }

  // MARK: - Pixels

  private static let maximumMemoryBytes = 8 << 30
  private static let maximumFileBytes = 256 << 20

  /// Decodes all pictures to the size of the network's input, on all cores.
  /// - Parameters:
  ///   - side: side of the network's input.
  ///   - isCancelled: called for each picture. If it returns true, the method throws a
  ///     `CancellationError`.
  public func load(
    side: Int, isCancelled: @Sendable () -> Bool = { false }
  ) throws -> TrainingSet {
    let sizeBytes = pictures.count * side * side * MemoryLayout<Float>.size
    if sizeBytes > Self.maximumMemoryBytes {
      throw PictureFolderError.tooMuch(
        path: directory, sizeBytes: sizeBytes, maximumBytes: Self.maximumMemoryBytes)
    }
    var decoded: [Result<[Float], any Error>] = []
    var failures: [String] = []
    let set = try TrainingSet(
      labels: pictures.map(\.label), classes: classes, side: side
    ) { number, out throws(CancellationError) in
      if isCancelled() { throw CancellationError() }
      // Decode in groups, so that not all pictures are in memory twice.
      if number % Self.decodedTogether == 0 {
        decoded = concurrently(
          min(Self.decodedTogether, pictures.count - number)
        ) { at in Result { ModelInput.pixels(try picture(number + at), side: side) } }
      }
      switch decoded[number % Self.decodedTogether] {
      case .success(let pixels): _ = out.initialize(from: pixels)
      case .failure(let error):
        out.initialize(repeating: 0)
        failures.append("  \(pictures[number].path): \(error)")
      }
    }
    if !failures.isEmpty {
      throw PictureFolderError.badPictures(
        count: failures.count, first: Array(failures.prefix(5)))
    }
    return set
  }

  private static let decodedTogether = 256

  /// Reads and decodes the picture with this index, in its original size.
  public func picture(_ number: Int) throws -> GrayImage {
    try ImageDecoder.decode(contents(number)).image
  }

  func contents(_ number: Int) throws -> [UInt8] {
    try Runtime.disk.read(
      "\(directory)/\(pictures[number].path)", maximumBytes: Self.maximumFileBytes)
  }
}
