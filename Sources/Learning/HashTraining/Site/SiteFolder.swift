import Base
import Campaigns
import Dicom
import Foundation
import Imaging
import Tables

/// The files in a site's folder of pictures, with their labels and patients.
struct SiteFolder {
  struct Picture: Equatable {
    /// The path relative to the folder of pictures.
    let path: String
    /// The name of the class, if the picture has a label.
    let name: String?
    let identity: PictureIdentity

    /// The key for ``HoldOut``.
    var patient: [UInt8] {
      identity.patients.first.map { Array($0.utf8) } ?? [UInt8](hex: identity.file) ?? []
    }
  }

  /// What a scan takes from the content of a file.
  private struct Facts {
    /// The file's inode, size and time of change, which differ once the file has changed.
    var stamp: [Int]
    var identity: PictureIdentity
    /// The UIDs of instance, series and study.
    var uids: [String] = []
    var attribute: String?
  }

  private typealias Entry = (path: String, label: String?, group: String)

  static let maximumFiles = 1 << 18
  private static let maximumTextBytes = 256

  let setup: TrainerSetup
  /// The readable pictures, sorted by path.
  private(set) var pictures: [Picture] = []
  private(set) var unreadable: [String] = []
  private var facts: [String: Facts] = [:]

  /// Scans the folder. Files that have not changed since the `previous` scan are not read again.
  init(_ setup: TrainerSetup, previous: SiteFolder?, control: JobControl) throws(SiteError) {
    self.setup = setup
    let hasManifest = setup.labels == .folder && PictureFolder.hasManifest(setup.pictures)
    let entries = try (hasManifest ? manifest() : walk(control)).sorted { $0.path < $1.path }
    let list = try labelList()
    for (number, entry) in entries.enumerated() {
      control.proceed(TrainerProgress(.reading, done: number, total: entries.count))
      guard let found = read(entry.path, known: previous?.facts[entry.path]) else {
        unreadable.append(entry.path)
        continue
      }
      facts[entry.path] = found
      let label: String?
      switch setup.labels {
      case .folder: label = entry.label
      case .attribute: label = found.attribute
      case .csv:
        // `sfmedir get` names files after their ids.
        let stem = String(entry.path.pathParts.last?.prefix { $0 != "." } ?? "")
        let id = [UInt8](hex: stem)?.count == FileID.byteCount ? [stem] : []
        label = ([entry.path] + id + found.uids).compactMap { list[$0] }.first
      }
      var identity = found.identity
      if !entry.group.isEmpty { identity.patients.insert(entry.group, at: 0) }
      let name = label.map { setup.classOfLabel[$0] ?? $0 }
      let isName = (1...Self.maximumTextBytes).contains(name?.utf8.count ?? 0)
      pictures.append(Picture(path: entry.path, name: isName ? name : nil, identity: identity))
    }
  }

  /// The network's input, or nil if the file has no picture or has changed since the scan.
  func pixels(of picture: Picture, side: Int) -> [Float]? {
    guard let bytes = contents(picture.path), sha256(bytes).hex == picture.identity.file,
      let image = try? ImageDecoder.decode(bytes).image
    else { return nil }
    return ModelInput.pixels(image, side: side)
  }

  /// The size limit of one file: an eighth of the trainer's memory.
  private var maximumFileBytes: Int { setup.memoryMiB << 17 }

  private func contents(_ path: String) -> [UInt8]? {
    try? Runtime.disk.read("\(setup.pictures)/\(path)", maximumBytes: maximumFileBytes)
  }

  private func read(_ path: String, known: Facts?) -> Facts? {
    var status = stat()
    guard stat("\(setup.pictures)/\(path)", &status) == 0 else { return nil }
    let stamp = [
      Int(truncatingIfNeeded: status.st_ino), status.st_size, status.st_ctim.tv_sec,
      status.st_ctim.tv_nsec,
    ]
    if known?.stamp == stamp { return known }
    guard let bytes = contents(path), let format = ImageFormat.sniffed(from: bytes) else {
      return nil
    }
    var facts = Facts(
      stamp: stamp, identity: PictureIdentity(file: sha256(bytes).hex, patients: [], instance: ""))
    guard format == .dicom else { return facts }
    // The check for withheld patients needs the attributes.
    guard let attributes = try? DicomObject(bytes).dataSet else { return nil }
    facts.identity.patients = [Patient.id(from: attributes.string(.patientID) ?? "")].filter {
      !$0.isEmpty
    }
    facts.identity.instance = attributes.string(.instanceUID) ?? ""
    facts.uids = [.instanceUID, .seriesUID, .studyUID].compactMap(attributes.string)
    if case .attribute(let group, let element) = setup.labels {
      facts.attribute = attributes.string(DicomTag(group, element, .lo))
    }
    return facts
  }

  private func manifest() throws(SiteError) -> [Entry] {
    let name = "manifest.csv"
    let rows: [PictureFolder.Found]
    do { rows = try PictureFolder.manifest(setup.pictures, nil).0 } catch {
      guard case .badManifest(let line, let reason) = error else {
        throw .badSetup(error.description)
      }
      // The reasons for other lines quote their fields.
      let rule = "a row needs all fields, a class, and a path of its own inside the folder"
      throw .badList(name: name, line: line, reason: line == 1 ? reason : rule)
    }
    guard rows.count <= Self.maximumFiles else { throw .tooManyFiles }
    return rows.filter(\.isForTraining).map { ($0.path, $0.name, $0.group) }
  }

  /// All files except hidden ones and lists. Links to folders are not followed.
  private mutating func walk(_ control: JobControl) throws(SiteError) -> [Entry] {
    var entries = [Entry]()
    var pending = [""]
    var seen = 0
    while let folder = pending.popLast() {
      control.proceed(TrainerProgress(.reading, done: 0, total: entries.count))
      var names: [String] = []
      do { names = try Runtime.disk.listDirectory("\(setup.pictures)/\(folder)") } catch {
        if folder.isEmpty {
          throw .unreadable(what: setup.pictures, reason: String(cString: strerror(error.code)))
        }
        unreadable.append(folder)
      }
      seen += names.count
      guard seen <= Self.maximumFiles else { throw .tooManyFiles }
      for name in names where !name.isHiddenName && !name.hasSuffix(".csv") {
        var status = stat()
        let path = folder + name
        if lstat("\(setup.pictures)/\(path)", &status) == 0, status.st_mode & S_IFMT == S_IFDIR {
          pending.append(path + "/")
        } else {
          entries.append((path, folder.pathParts.first.map { String($0) }, ""))
        }
      }
    }
    return entries
  }

  /// Returns the label for each value of the list's first column. A label is empty if rows
  /// contradict each other.
  private func labelList() throws(SiteError) -> [String: String] {
    guard case .csv(let file) = setup.labels else { return [:] }
    let bytes: [UInt8]
    do {
      bytes = try Runtime.disk.read(setup.path(of: file), maximumBytes: maximumFileBytes / 4)
    } catch { throw .unreadable(what: file, reason: error.description) }
    func classColumn(_ titles: [String]) -> Int {
      titles.firstIndex(of: "class") ?? titles.firstIndex(of: "diagnosis") ?? 0
    }
    let rows: InputTable
    do throws(TableError) {
      rows = try InputTable(bytes, wanted: "no column class or diagnosis after the first") {
        classColumn($0) > 0
      }
    } catch { throw .badList(name: file, line: error.line, reason: error.rule) }
    let columns = rows.titles
    let column = classColumn(columns)
    var labels: [String: String] = [:]
    for row in rows {
      guard row.fields.count == columns.count else {
        throw .badList(name: file, line: row.line, reason: "a row needs \(columns.count) fields")
      }
      let key = row[0]
      let label = row[column]
      // Another row of the same file may have the label.
      if label.isEmpty || CellWords.isMissing(label) { continue }
      labels[key] = labels[key, default: label] == label ? label : ""
    }
    return labels
  }
}

extension TrainerSetup {
  /// Returns the trainer's setup with the symbolic links in its folders' paths resolved. Throws if
  /// a folder is missing, if the work folder lies in the folder of pictures, or if a CSV file of
  /// labels lies outside the folder of pictures. Also throws unless there are 1 to 64 cores and 64
  /// to 2^24 MiB of memory.
  public func resolved() throws(SiteError) -> TrainerSetup {
    func real(_ path: String) throws(SiteError) -> String {
      guard let resolved = realpath(path, nil) else {
        throw .unreadable(what: path, reason: String(cString: strerror(errno)))
      }
      defer { free(resolved) }
      return String(cString: resolved)
    }
    guard Self.coreRange.contains(cores), (64...1 << 24).contains(memoryMiB) else {
      throw .badSetup(
        "cores must be 1 to \(Self.coreRange.upperBound), and memory_mib 64 to \(1 << 24)")
    }
    var setup = self
    setup.pictures = try real(pictures)
    setup.workFolder = try real(workFolder)
    let readable = setup.pictures.pathParts
    guard !setup.workFolder.pathParts.starts(with: readable) else {
      throw .badSetup("the folder of pictures must not contain the daemon's state folder")
    }
    if case .csv(let file) = labels, try !real(path(of: file)).pathParts.starts(with: readable) {
      throw .badSetup("\(file) must be in the folder of pictures; the trainer reads nothing else")
    }
    return setup
  }

  fileprivate func path(of file: String) -> String {
    file.hasPrefix("/") ? file : "\(pictures)/\(file)"
  }
}
