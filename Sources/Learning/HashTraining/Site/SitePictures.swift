import Base
import Campaigns
import Messages
import TrainingSteps

/// A site's pictures of some classes, decoded and split by ``HoldOut``.
struct SitePictures {
  /// The file of each picture in the set.
  let files: [SiteFolder.Picture]
  let set: TrainingSet
  /// Indices in the set, in the order of the paths. Each index is in one of these three lists.
  private(set) var training: [Int] = []
  private(set) var heldOut: [Int] = []
  private(set) var unreadable: [Int] = []
  let duplicates: Int
  /// Identifies the training pictures and their labels.
  let digest: String

  /// Decodes and splits these files, whose labels must all be among the classes.
  init(
    _ files: [SiteFolder.Picture], of folder: SiteFolder, classes: [String], side: Int,
    control: JobControl
  ) {
    self.files = files
    var failed = Set<Int>()
    var distinct = Set<[UInt8]>()
    let labels = files.compactMap { $0.name.flatMap(classes.firstIndex) }
    precondition(labels.count == files.count, "\(labels.count) labels, \(files.count) pictures")
    set = TrainingSet(labels: labels, classes: classes, side: side) { number, out in
      control.proceed(TrainerProgress(.reading, done: number, total: files.count))
      if let pixels = folder.pixels(of: files[number], side: side) {
        _ = out.initialize(from: pixels)
        distinct.insert(sha256(ParameterBytes.encode(pixels)))
      } else {
        out.initialize(repeating: 0)
        failed.insert(number)
      }
    }
    duplicates = files.count - failed.count - distinct.count
    var hasher = SHA256Hasher()
    for (number, file) in files.enumerated() {
      if failed.contains(number) {
        unreadable.append(number)
      } else if HoldOut.contains(file.patient, share: HoldOut.participantShare) {
        heldOut.append(number)
      } else {
        training.append(number)
        hasher.update(Array("\(file.identity.file) \(labels[number])\n".utf8))
      }
    }
    digest = hasher.finalize().hex
  }

  /// The number of these pictures in each class.
  func counts(of images: [Int]) -> [Int] {
    images.reduce(into: set.classes.map { _ in 0 }) { $0[set.labels[$1]] += 1 }
  }

  /// Whether one class dominates: it has half of the pictures, and no other one has a tenth.
  var hasOneClass: Bool {
    let large = counts(of: training).filter { 10 * $0 >= training.count }
    return large.count == 1 && 2 * large[0] > training.count
  }

  /// Samples of held-out and of training pictures, or nil if retrieval cannot be measured.
  ///
  /// They are the files with the smallest digests, so they change little when files are added.
  func sample(queries: Int, database: Int) -> (queries: [Int], database: [Int])? {
    func first(_ count: Int, of images: [Int]) -> [Int] {
      images.sorted { files[$0].identity.file < files[$1].identity.file }.prefix(count).sorted()
    }
    let database = first(database, of: training)
    let classes = Set(set.labels(of: database))
    let queries = first(queries, of: heldOut.filter { classes.contains(set.labels[$0]) })
    return hasOneClass || classes.count < 2 || queries.isEmpty ? nil : (queries, database)
  }
}
