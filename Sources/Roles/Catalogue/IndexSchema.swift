/// The tables that both engines have.
enum IndexSchema {
  /// - Parameter words: what FILE_ROW and NO_ROW stand for, and types that differ from SQLite's.
  static func text(replacing words: KeyValuePairs<String, String>) -> String {
    words.reduce(template) { $0.replacing($1.key, with: $1.value) }
  }

  private static let template = """
    -- name and study are hashes. facets, words and reports are what filters find.
    -- counted is the SeriesFilter of FilterTally. names is what fragments are compared with.
    -- ordering is the SeriesOrder.
    CREATE TABLE series (
      number INTEGER PRIMARY KEY, name INTEGER NOT NULL UNIQUE, study INTEGER NOT NULL,
      position INTEGER, central BLOB, entry BLOB, facets TEXT, words TEXT, reports TEXT,
      counted BLOB, names TEXT, ordering BLOB);
    CREATE INDEX series_by_study ON series (study);
    -- Files of a series with the same variant have the same facets and labels. A pack is one
    -- row, with the number of its visible files and the record of CataloguePack.
    -- place is the SlicePlaces of a single file, and empty for a pack.
    CREATE TABLE files (
      FILE_ROW, id BLOB NOT NULL UNIQUE, series INTEGER NOT NULL, instance INTEGER NOT NULL,
      slices INTEGER NOT NULL, bytes INTEGER NOT NULL, variant INTEGER NOT NULL,
      report INTEGER NOT NULL, count INTEGER NOT NULL, place BLOB NOT NULL, pack BLOB NOT NULL,
      image BLOB NOT NULL);
    CREATE INDEX files_by_series ON files (series, instance, id);
    CREATE TABLE named (id BLOB PRIMARY KEY, file INTEGER NOT NULL) NO_ROW;
    -- Each slice of a study may carry the same report. It is stored once.
    CREATE TABLE reports (
      hash INTEGER PRIMARY KEY, study INTEGER NOT NULL, files INTEGER NOT NULL, text TEXT);
    CREATE INDEX reports_by_study ON reports (study);
    CREATE INDEX unused_reports ON reports (files) WHERE files = 0;
    -- See ImageEntry.
    CREATE TABLE images (
      id BLOB PRIMARY KEY, listing INTEGER NOT NULL, digest INTEGER NOT NULL,
      files INTEGER NOT NULL, flags INTEGER NOT NULL, failures INTEGER NOT NULL,
      site TEXT NOT NULL) NO_ROW;
    -- See LabelLedger.
    CREATE TABLE labels (id BLOB, key TEXT, value TEXT NOT NULL, PRIMARY KEY (id, key)) NO_ROW;
    CREATE INDEX labels_by_key ON labels (key, id);

    """
}
