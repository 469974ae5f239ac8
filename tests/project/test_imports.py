"""What import-linter's contracts in pyproject.toml do not cover."""

import graphlib

import grimp


def test_no_module_imports_itself_through_others():
    """Lazy and type-only imports count."""
    graph = grimp.build_graph("sardonyx", cache_dir=None)
    modules = {name for name in graph.modules if name.startswith("sardonyx.")}
    imports = {name: graph.find_modules_directly_imported_by(name) & modules for name in modules}
    assert len(list(graphlib.TopologicalSorter(imports).static_order())) == len(modules) > 200
